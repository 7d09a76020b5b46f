package main

import (
	"io"
	"strings"
	"testing"
)

func TestTimesTable_sumsByPackage(t *testing.T) {
	expand := strings.NewReplacer("~/", modulePrefix).Replace
	builds := expand(`1.000 0.500 ~/kv
2.000 0.000 ~/kv_test [~/kv.test]
1.000 0.000 ~/api [~/kv.test]
0.500 0.000 ~/kv.test
time-tool: line 10: 123 Killed
0.100 0.100 fmt
0.300 0.000 go.etcd.io/bbolt
`)
	output := expand("ok  \t~/kv\t1.000s\nFAIL\t~/api\t7.000s\nok  \t~/api\t2.000s\nFAIL\t~/pki [build failed]\n")
	tests, err := readOutput(strings.NewReader(output), io.Discard)
	must(t, err)

	const want = `build (CPU)  run (elapsed)  package
       5.5s          10.0s  (all)
       0.0s           9.0s  api
       5.0s           1.0s  kv
       0.5s           0.0s  (dependencies)
       0.0s           0.0s  pki
`
	if got := strings.Join(timesTable(builds, tests.runTimes), ""); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
