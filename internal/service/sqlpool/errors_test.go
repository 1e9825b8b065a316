package sqlpool

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

func TestAWorkersCodeReachesTheNodeThatForwardedItsStatement(t *testing.T) {
	err := failure{Kind: "InvalidError", Message: "no", SQLState: "0A000"}.err(nil)
	require.Equal(t, tableservice.Invalid, tableservice.KindOf(err))
	require.Equal(t, "0A000", SQLState(err))
	require.Equal(t, "0A000", SQLState(flightrpc.StatusError(codes.InvalidArgument, err.Error(), flightrpc.ReasonsOf(err))))
}

func TestOnlyAWellFormedCodeOfAWorkerCounts(t *testing.T) {
	for _, code := range []string{"", "0A00", "0A000\x00"} {
		require.Empty(t, SQLState(failure{Kind: "InvalidError", Message: "Parser Error: no", SQLState: code}.err(nil)))
	}
}
