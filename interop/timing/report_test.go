package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const passing = `{"Action":"start","Package":"x/good"}
{"Action":"run","Package":"x/good","Test":"TestQuick"}
{"Action":"output","Package":"x/good","Test":"TestQuick","Output":"chatter\n"}
{"Action":"pass","Package":"x/good","Test":"TestQuick","Elapsed":1}
{"Action":"run","Package":"x/good","Test":"TestSlow"}
{"Action":"pass","Package":"x/good","Test":"TestSlow","Elapsed":7}
{"Action":"output","Package":"x/good","Output":"processor seconds: 3.2 1.8\n"}
{"Action":"output","Package":"x/good","Output":"ok  \tx/good\t8s\n"}
{"Action":"pass","Package":"x/good","Elapsed":8}
`

func TestTheSlowestTestsAndTheProcessorTimeOfPackagesAreListed(t *testing.T) {
	var out strings.Builder
	r := newReport(&out, "")
	require.NoError(t, r.read(strings.NewReader(passing)))
	r.printTimes(1)
	require.Equal(t, "ok x/good 8s seconds test 7 good TestSlow seconds CPU package 8 5 good 5 in all, without compiling and linking",
		strings.Join(strings.Fields(out.String()), " "))
	require.Empty(t, r.failures())
}

func TestEveryKindOfFailureIsReportedWithItsOutput(t *testing.T) {
	const begun = `{"Action":"start","Package":"x/bad"}
{"Action":"run","Package":"x/bad","Test":"TestBad"}
{"Action":"output","Package":"x/bad","Test":"TestBad","Output":"the reason\n"}
`
	for kind, events := range map[string]string{
		"a failed test":           begun + `{"Action":"fail","Package":"x/bad","Test":"TestBad"}`,
		"a test that never ended": begun,
		"a failed TestMain": `{"Action":"output","Package":"x/bad","Output":"the reason\n"}
{"Action":"fail","Package":"x/bad"}`,
		"a failed build": `{"Action":"build-output","Output":"the reason\n"}
{"Action":"build-fail"}`,
		"a line that is no event": "the reason",
	} {
		r := newReport(&strings.Builder{}, "")
		require.NoError(t, r.read(strings.NewReader(passing+events)), kind)
		require.Contains(t, r.failures(), "the reason\n", kind)
		require.NotContains(t, r.failures(), "chatter", kind)
	}
	require.Error(t, newReport(&strings.Builder{}, "").read(strings.NewReader("")))
}
