package tablecmd

import (
	"fmt"
	"strings"

	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func printMigrations(out *render.Table, migrations []protocol.IngestionMigration) {
	for _, m := range migrations {
		var changes []string
		add := func(columns []string, what string) {
			if len(columns) > 0 {
				changes = append(changes, what+" "+strings.Join(columns, ", "))
			}
		}
		add(m.Dropped, "lost")
		add(m.Added, "gained")
		add(m.Retyped, "changed the type of")
		out.Row("migration", fmt.Sprintf("before partition %d, offset %d: the source %s", m.Partition, m.Offset, strings.Join(changes, " and ")))
		for _, command := range m.IfRenamed {
			out.Row("  if renamed", command)
		}
		for _, command := range m.IfDropped {
			out.Row("  if dropped", command)
		}
	}
}
