package tablecatalog

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/table/formernames"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestATableCanBeRebuiltAfterAnyNumberOfDrops(t *testing.T) {
	for drops, wantKept := range map[int]int{3000: 3000, 20_000: 0} {
		a := newAltered(t, meta.NewestLevel, "id int64, payload struct<kept int64>")
		generated := formernames.Names{"phone": {IsDropped: true}}
		for i := range drops {
			generated[fmt.Sprintf("%036d", i)] = formernames.Change{IsDropped: true}
		}
		old := *a.current()
		old.Lifecycle.FormerNames = formernames.Names{"email": {IsDropped: true}, "payload": {Name: "payload", Fields: generated}}

		var change Change
		former := a.InheritedNames(&old, protocol.Reshape{})
		require.NoError(t, a.Stage(&change, "default.staged", &old, former, old.Newest().Schema, old.Options, 1))
		require.NoError(t, a.Commit(t.Context(), &change))
		staged, err := a.Table("staged")
		require.NoError(t, err)
		dropped := staged.FormerNames(protocol.Reshape{}).Dropped()
		require.Len(t, dropped, wantKept+2)
		require.Equal(t, "email payload.phone", strings.Join(dropped[0], ".")+" "+strings.Join(dropped[len(dropped)-1], "."))
	}
}
