package inspect

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheSummaryOfACheckSaysWhatToDoNext(t *testing.T) {
	partition := func(problems, repairs int, loses bool) CheckResult {
		return CheckResult{
			Segments: 2, Batches: 3, Records: 4, Bytes: 500, loses: loses,
			Problems: make([]string, problems), Repairs: make([]string, repairs),
		}
	}
	shared := CheckResult{shared: true, Bytes: 1 << 20, Repairs: make([]string, 1)}
	for name, test := range map[string]struct {
		checked     []CheckResult
		text, wrong string
	}{
		"nothing": {nil, "checked 0 partitions: 0 segments, 0 batches, 0 records, 0 B\nfound nothing wrong\n", ""},
		"sound": {[]CheckResult{partition(0, 0, false), partition(0, 0, false)},
			"checked 2 partitions: 4 segments, 6 batches, 8 records, 1000 B\nfound nothing wrong\n", ""},
		"a note": {[]CheckResult{{Notes: make([]string, 1)}},
			"checked 1 partition: 0 segments, 0 batches, 0 records, 0 B\nfound nothing wrong; 1 note\n", ""},
		"a torn end": {[]CheckResult{partition(0, 1, false), partition(0, 0, false)},
			"checked 2 partitions: 4 segments, 6 batches, 8 records, 1000 B\nfound 1 fault that a start repairs, 0 that it does not\n",
			"1 of 2 partitions not sound; the next start of the server repairs that: 'tidemark log repair a b' shows how, and changes nothing without --apply"},
		"a torn end before intact batches": {[]CheckResult{partition(0, 1, true)},
			"checked 1 partition: 2 segments, 3 batches, 4 records, 500 B\nfound 1 fault that a start repairs, 0 that it does not\n",
			"1 of 1 partition not sound; repair before the server starts: 'tidemark log repair a b' shows how, and changes nothing without --apply"},
		"damage": {[]CheckResult{partition(3, 2, false), shared},
			"checked 1 partition: 2 segments, 3 batches, 4 records, 500 B\nfound 3 faults that a start repairs, 3 that it does not\n",
			"1 of 1 partition and 1 shared file not sound; repair before the server starts: 'tidemark log repair a b' shows how, and changes nothing without --apply"},
		"a damaged checkpoint": {[]CheckResult{partition(0, 0, false), shared},
			"checked 1 partition: 2 segments, 3 batches, 4 records, 500 B\nfound 1 fault that a start repairs, 0 that it does not\n",
			"1 shared file not sound; the next start of the server repairs that"},
		"a damaged journal": {[]CheckResult{{shared: true, Problems: make([]string, 1)}},
			"checked 0 partitions: 0 segments, 0 batches, 0 records, 0 B\nfound 0 faults that a start repairs, 1 that it does not\n",
			"1 shared file not sound; each problem above says what to do"},
	} {
		t.Run(name, func(t *testing.T) {
			s := Summarize(test.checked, []string{"a", "b"})
			require.Equal(t, test.text, s.Text())
			if err := s.Err(); test.wrong == "" {
				require.NoError(t, err)
			} else {
				require.EqualError(t, err, test.wrong)
			}
		})
	}
}
