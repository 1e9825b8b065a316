package clustercmd

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
)

func TestAReasonOfSeveralLinesIsPrintedAsOne(t *testing.T) {
	var job jobapi.Job
	job.Reason = "Binder Error: no column\n\nLINE 1: select a\n               ^\nAlter the view."
	var out strings.Builder
	require.NoError(t, printJobs(&out, []jobapi.Job{job}))
	require.Contains(t, out.String(), "Binder Error: no column; LINE 1: select a; Alter the view.\n")
}
