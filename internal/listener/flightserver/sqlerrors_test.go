package flightserver

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestAnotherNodesRedirectIsASentenceForSQLClientsAndARedirectForOthers(t *testing.T) {
	redirect := flightrpc.Redirect(protocol.Bucket{Table: 5, Bucket: 1}, protocol.Node{ID: 2, Address: "b:9123"})
	err := fromStatus(redirect)
	require.Equal(t, "bucket 5/-/1 has moved to node 2", tableservice.Message(err), "which PostgreSQL's clients get")
	require.Equal(t, status.Convert(redirect).Message(), status.Convert(toStatus(err)).Message())

	answer := status.Convert(toStatus(withoutRedirect(fmt.Errorf("reading: %w", err))))
	require.Equal(t, codes.Unavailable, answer.Code())
	require.Equal(t, "reading: bucket 5/-/1 has moved to node 2; try again", answer.Message())
}

func TestAStoppingServerSaysSo(t *testing.T) {
	answer := status.Convert(toStatus(meta.ErrClosed))
	require.Equal(t, codes.Unavailable, answer.Code())
	require.Contains(t, answer.Message(), "shutting down")
}
