package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const passing = `{"Action":"start","Package":"good"}
{"Action":"run","Package":"good","Test":"TestQuick"}
{"Action":"output","Package":"good","Test":"TestQuick","Output":"chatter\n"}
{"Action":"pass","Package":"good","Test":"TestQuick","Elapsed":1}
{"Action":"run","Package":"good","Test":"TestSlow"}
{"Action":"pass","Package":"good","Test":"TestSlow","Elapsed":7}
{"Action":"output","Package":"good","Output":"processor seconds: 3.2 1.8\n"}
{"Action":"output","Package":"good","Output":"ok  \tgood\t8s\n"}
{"Action":"pass","Package":"good","Elapsed":8}
`

// replay runs a command that prints events and exits with a code, in place of `go test`.
func replay(events, code string) (string, error) {
	var out strings.Builder
	_, err := runTests(shell(&out, `printf %s "$1"; exit "$2"`, events, code), nil, &out)
	return out.String(), err
}

func TestTheSlowestTestsAndTheProcessorTimeOfPackagesAreListed(t *testing.T) {
	out, err := replay(passing, "0")
	require.NoError(t, err)
	require.Equal(t, "ok good 8s 8 s good, with 5 s of processor time 7 s good TestSlow", strings.Join(strings.Fields(out), " "))
}

func TestEveryKindOfFailureIsReportedWithItsOutput(t *testing.T) {
	const begun = `{"Action":"start","Package":"bad"}
{"Action":"run","Package":"bad","Test":"TestBad"}
{"Action":"output","Package":"bad","Test":"TestBad","Output":"the reason\n"}
`
	const failure = `{"Action":"fail","Package":"bad","Test":"TestBad"}` + "\n"
	for kind, events := range map[string]string{
		"a failed test":                begun + failure,
		"a test that passes next time": begun + failure + `{"Action":"pass","Package":"bad","Test":"TestBad"}`,
		"a test that never ended":      begun,
		"a failed TestMain": `{"Action":"output","Package":"bad","Output":"the reason\n"}
{"Action":"fail","Package":"bad"}`,
		"a failed build": `{"Action":"build-output","Output":"the reason\n"}
{"Action":"build-fail"}`,
		"an error of the go command": "the reason\n",
	} {
		out, err := replay(passing+events, "1")
		require.Error(t, err, kind)
		require.Contains(t, out, "the reason\n", kind)
		require.NotContains(t, out, "chatter", kind)
	}
}
