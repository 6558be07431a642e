package demo

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
)

// demoCorpusBytes is the approximate size of the Go files that the programs read repeatedly.
const demoCorpusBytes = 3 << 20

// corpusWords are the parts of the names in the corpus.
var corpusWords = strings.Fields(`Node Home Guest Page Frame Load Queue Link File Pipe Timer Signal Thread Limit Clock Buffer
	Read Write Open Close Send Wait Copy Move Start Stop Find Count First Last Next Free`)

// corpusStatements are the statements of the corpus. Each takes three names and a number.
var corpusStatements = []string{
	"\t%s := %s(%s, %d)\n",
	"\t// %s must follow %s, because %s has only %d entries.\n",
	"\tif %s < len(%s) {\n\t\treturn errors.New(\"%s is above %d\")\n\t}\n",
	"\tfor i := range %s {\n\t\t%s[i] += %s * %d\n\t}\n",
	"\tdefer %s.%s(&%s, %#x)\n",
}

// writeCorpus writes generated Go files of at least size bytes in all to dir/src, and concatenates
// them into dir/corpus.txt. The seed is fixed, because both runs must read the same input.
func writeCorpus(dir string, size int) error {
	tree := filepath.Join(dir, demoTree)
	if err := os.Mkdir(tree, 0o755); err != nil {
		return err
	}
	random := rand.New(rand.NewPCG(1, 1))
	var all []byte
	for i := 0; len(all) < size; i++ {
		text := corpusFile(random)
		if err := os.WriteFile(filepath.Join(tree, fmt.Sprintf("file%03d.go", i)), text, 0o644); err != nil {
			return err
		}
		all = append(all, text...)
	}
	return os.WriteFile(filepath.Join(dir, demoCorpus), all, 0o644)
}

// corpusFile returns about 10 KiB of text with the syntax of Go.
func corpusFile(random *rand.Rand) []byte {
	pick := func(from []string) string { return from[random.IntN(len(from))] }
	name := func() string { return strings.ToLower(pick(corpusWords)) + pick(corpusWords) }
	text := []byte("package corpus\n\nimport \"errors\"\n")
	for range 16 {
		text = fmt.Appendf(text, "\nfunc %s(%s []int) error {\n", name(), name())
		for range 2 + random.IntN(16) {
			text = fmt.Appendf(text, pick(corpusStatements), name(), name(), name(), random.IntN(4096))
		}
		text = append(text, "\treturn nil\n}\n"...)
	}
	return text
}
