package tablecatalog

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestALookupDuringASwapReturnsTheTableThatHasTheName(t *testing.T) {
	a := newAltered(t, meta.NewestLevel, "n int32")
	_, err := a.Create(t.Context(), "u", arrowtest.Schema("n int32"), protocol.Options{})
	require.NoError(t, err)

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var readers errgroup.Group
	for range 4 {
		readers.Go(func() error {
			for ctx.Err() == nil {
				found, err := a.Table("t")
				if err != nil {
					return err
				}
				if found.Name != "default.t" {
					return fmt.Errorf("the lookup of t returned %s", found.Name)
				}
			}
			return nil
		})
	}
	for range 50 {
		first, err := a.Table("t")
		require.NoError(t, err)
		second, err := a.Table("u")
		require.NoError(t, err)
		require.NoError(t, a.Rename(t.Context(), map[*Table]string{first: "u", second: "t"}))
	}
	stop()
	require.NoError(t, readers.Wait())
}
