package ingest

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
)

func TestAStoredReasonQuotesNoValueIfFieldsAreExcluded(t *testing.T) {
	var d definition
	cause := errors.New(`field "login": "ana:secret" is no number`)
	require.Contains(t, d.explain(&convert.Record{}, cause, nil), "ana:secret")
	d.Exclude = []string{"password"}
	require.Equal(t, `partition 0, offset 0: field "login": (redacted) is no number`, d.explain(&convert.Record{}, cause, nil))
}
