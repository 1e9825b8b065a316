package clients

import (
	"cmp"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/interop/harness"
)

func TestDecodedRecordsEqualThoseOfFastavroAndProtobuf(t *testing.T) {
	t.Parallel()
	s := harness.Server
	script := harness.Install.Python("kafka/typed_records.py", s.Addr(), s.FlightAddr(), s.HTTPAddr(), harness.Maker.Binary())
	_, stderr, err := harness.Bounded(t, script, 5*time.Minute)
	require.NoError(t, err, "%s", stderr)
}

// INTEROP_VERSION_SEEDS makes it longer. Odd seeds have a lake.
func TestCompatibleVersionsReachTypedReadsAndTables(t *testing.T) {
	t.Parallel()
	s := harness.Server
	seeds := cmp.Or(os.Getenv("INTEROP_VERSION_SEEDS"), "2")
	script := harness.Install.Python("kafka/schema_versions.py", s.Addr(), s.FlightAddr(), s.HTTPAddr(), harness.Maker.Binary(), fmt.Sprint(sweep.Seed(t)), seeds)
	_, stderr, err := harness.Bounded(t, script, time.Hour)
	require.NoError(t, err, "%s", stderr)
}
