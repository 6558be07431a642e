package main

import (
	"strings"
	"testing"
)

const events = `
{"Action":"output","Package":"a","Test":"T1","Output":"    a_test.go:1: an earlier message\n"}
{"Action":"output","Package":"a","Test":"T1","Output":"    a_test.go:2: needs root\n"}
{"Action":"output","Package":"b","Test":"T1","Output":"    b_test.go:3: needs cc\n"}
{"Action":"output","Package":"a","Test":"T1","Output":"--- SKIP: T1 (0.00s)\n"}
{"Action":"skip","Package":"a","Test":"T1"}
{"Action":"skip","Package":"b","Test":"T1"}
{"Action":"output","Package":"b","Test":"T2/x","Output":"    b_test.go:4: needs root\n"}
{"Action":"skip","Package":"b","Test":"T2/x"}
{"Action":"pass","Package":"b","Test":"T2"}
{"Action":"pass","Package":"b"}
{"Action":"fail","Package":"a","Test":"T3"}
{"Action":"fail","Package":"a"}
{"Action":"skip","Package":"without-tests"}
{"Action":"fail","Package":"does-not-build"}
`

func TestCount(t *testing.T) {
	const want = "   2 skipped: needs root\n   1 skipped: needs cc\n1 passed, 2 failed, 3 skipped\n"
	if got, err := count(strings.NewReader(events)); err != nil || got.String() != want {
		t.Errorf("%v\n%v", err, got)
	}
	if _, err := count(strings.NewReader(events + `{"Action":"fa`)); err == nil {
		t.Error("a cut event was accepted")
	}
}
