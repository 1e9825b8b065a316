package reason

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestARowWithoutACodeGetsThatOfItsText(t *testing.T) {
	// These are the texts of release 0.4.0.
	for text, want := range map[string]Code{
		`column "n": 1000 is out of range`: DoesNotFit,
		"not to be replayed, as other buckets may have stored some of its rows: the sum overflows":                     PartlyStored,
		"left for the next replay, as the ingestion was still reading it; its last reason: bad JSON":                   StillReading,
		"not replayed: its key was written to the table since":                                                         WrittenSince,
		"not replayed: the newer record at offset 6 has its key":                                                       NewerRecord,
		"not replayed: a newer record in partition 1 has its key":                                                      NewerRecord,
		"not replayed: the table was truncated after it":                                                               Truncated,
		"not replayed: its key could not be compared with those of later records":                                      OrderUnknown,
		"not replayed: the topic no longer has it, so a newer record of its key may be gone too":                       OrderUnknown,
		"not replayed: the table's changelog does not go back to its time, so a newer write of its key would not show": OrderUnknown,
	} {
		require.Equal(t, Reason{Code: want, Text: text}, Stored("", text))
	}
}

func TestAStoredCodeCountsAndNotTheText(t *testing.T) {
	require.Equal(t, DoesNotFit, Stored("does_not_fit", ForWrittenSince().Text).Code)
	require.Equal(t, WrittenSince, Stored("written_since", "in other words").Code)
}

func TestAWrappedReasonKeepsItsCode(t *testing.T) {
	require.Equal(t, UnknownValue, CodeOf(fmt.Errorf("row 2: %w", Newf(UnknownValue, "column %q", "photo"))))
	require.Equal(t, DoesNotFit, CodeOf(errors.New("bad JSON")))
}

func TestARecordThatIsLeftTwiceQuotesItsLastReasonOnce(t *testing.T) {
	once := ForStillReading(Reason{Code: DoesNotFit, Text: "bad JSON"})
	require.Equal(t, once, ForStillReading(Stored("", once.Text)))
}
