package bench

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// The sources that bench make compiles. Each file is different, and takes a compiler about two
// seconds of CPU time.

const (
	cxxTemplates = 3   // instantiations of the template "work" in a C++ file
	cFunctions   = 200 // functions in a C file
	cEvery       = 4   // every fourth file is C
)

const benchMakefile = `SOURCES := $(wildcard *.c *.cc)
OBJECTS := $(SOURCES:%=$(OUT)/%.o)

all: $(OBJECTS)

$(OUT)/%.c.o: %.c common.h
	$(CC) -O2 -c -o $@ $<

$(OUT)/%.cc.o: %.cc common.h
	$(CXX) -std=c++17 -O2 -c -o $@ $<
`

const benchHeader = `#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
`

const cxxHead = `#include "common.h"
#include <algorithm>
#include <functional>
#include <iostream>
#include <map>
#include <memory>
#include <numeric>
#include <sstream>
#include <string>
#include <unordered_map>
#include <vector>

template <int N> struct Record {
	std::string name;
	long values[N % 7 + 1];
	bool operator<(const Record &other) const { return name < other.name; }
};

template <int N> long work(const std::vector<std::string> &words) {
	std::map<std::string, std::vector<Record<N>>> by_name;
	std::unordered_map<long, std::shared_ptr<Record<N>>> by_number;
	for (const auto &w : words) {
		Record<N> r{w, {long(w.size()) * N}};
		by_name[w.substr(0, N % 5 + 1)].push_back(r);
		by_number[r.values[0]] = std::make_shared<Record<N>>(r);
	}
	long sum = 0;
	for (auto &entry : by_name) {
		std::sort(entry.second.begin(), entry.second.end());
		sum += std::accumulate(entry.second.begin(), entry.second.end(), 0L, [](long s, const Record<N> &r) { return s * 31 + r.values[0]; });
	}
	std::ostringstream out;
	for (const auto &entry : by_number) out << entry.first << ' ' << entry.second->name << '\n';
	return sum + long(out.str().size());
}
`

// writeSources writes n source files and their makefile to dir. If cxx is false, all files are C.
func writeSources(dir string, n int, cxx bool) error {
	files := map[string]string{"Makefile": benchMakefile, "common.h": benchHeader}
	for i := range n {
		if !cxx || i%cEvery == cEvery-1 {
			files[fmt.Sprintf("file%03d.c", i)] = cSource(i)
		} else {
			files[fmt.Sprintf("file%03d.cc", i)] = cxxSource(i)
		}
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			return fmt.Errorf("write the sources for the build: %w", err)
		}
	}
	return nil
}

func cxxSource(i int) string {
	var b strings.Builder
	b.WriteString(cxxHead)
	fmt.Fprintf(&b, "\nlong file%d(const std::vector<std::string> &words) {\n\tlong sum = 0;\n", i)
	for k := range cxxTemplates {
		fmt.Fprintf(&b, "\tsum += work<%d>(words);\n", i*cxxTemplates+k+1)
	}
	b.WriteString("\treturn sum;\n}\n")
	return b.String()
}

func cSource(i int) string {
	var b strings.Builder
	b.WriteString("#include \"common.h\"\n")
	for k := range cFunctions {
		fmt.Fprintf(&b, `
long file%d_function%d(const unsigned char *s, size_t n) {
	long sum = %d, table[16] = {0};
	for (size_t i = 0; i < n; i++) {
		switch (s[i] %% 4) {
		case 0: sum = sum * %d + s[i]; break;
		case 1: table[s[i] %% 16] += sum; break;
		case 2: sum ^= table[(i + %d) %% 16]; break;
		default: sum += (long)strlen((const char *)s + i);
		}
	}
	for (int i = 0; i < 16; i++) sum += table[i] * %d;
	return sum;
}
`, i, k, i+k, 2*k+3, k%16, k+1)
	}
	return b.String()
}
