package sqlwrite

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

func TestAFailureStatesOnlyTheOutcomeOfItsStatement(t *testing.T) {
	lost := tableservice.Errorf(tableservice.Unavailable, "lost the connection%s", flightrpc.UnknownOutcome)
	require.Equal(t, "lost the connection. No row was changed", tableservice.Message(failure(lost, noRowChanged, false)))
}
