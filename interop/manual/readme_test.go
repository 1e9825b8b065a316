package manual

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/docsteps"
	"github.com/tidemark-io/tidemark/interop/server"
)

// readmeCode matches a Python block, or one indented command.
var readmeCode = regexp.MustCompile("(?ms)^```python\n(.*?)^```$|^    (\\S[^\n]*)")

// sourceDatabase is what the README expects of its reader's PostgreSQL. The user owns the tables, and is no superuser.
const sourceDatabase = `set -e
initdb -D shop-data -U postgres -A trust
pg_ctl -D shop-data -l postgres.log -o '-p 5433 -k /tmp -c wal_level=logical' start
psql postgres://postgres@127.0.0.1:5433 -c 'create role reader login replication' -c 'create database crm owner reader'
psql postgres://reader@127.0.0.1:5433/crm -c 'create table customers (id int primary key)' -c 'insert into customers select generate_series(1, 321)'`

func TestTheREADMERunsFromTopToBottom(t *testing.T) {
	t.Parallel()
	listener, postgres, err := server.PostgresListener()
	require.NoError(t, err)
	r := newReader(t, "venv-duckdb-oldest", append(listener, "--sql-python", "python3")...) // the default, as the reader has it
	r.env = append(r.env, "PIP_COMPILE=false")                                              // which takes most of the installation's time
	r.toServer = append(r.toServer, "-p 9432", "-p "+strings.TrimPrefix(postgres[1], "PGPORT="))
	r.providePostgres()
	r.do(docsteps.Step{Kind: docsteps.Setup, Code: sourceDatabase})
	require.NoError(t, os.Mkdir(filepath.Join(r.dir, "bin"), 0o755))
	require.NoError(t, os.Symlink(binary, filepath.Join(r.dir, "bin", "tidemark")))
	text, err := os.ReadFile(filepath.Join(r.root, "README.md"))
	require.NoError(t, err)

	var skipped []string
	var printed strings.Builder
	for _, m := range readmeCode.FindAllStringSubmatch(string(text), -1) {
		step := docsteps.Step{Kind: docsteps.Python, Code: m[1]}
		if m[2] != "" {
			step = docsteps.Step{Kind: docsteps.Shell, Code: strings.Replace(m[2], "@db/", "@127.0.0.1:5433/", 1)}
		}
		if strings.HasPrefix(m[2], "make ") || strings.HasPrefix(m[2], "bin/tidemark serve ") {
			command, _, _ := strings.Cut(m[2], "#")
			skipped = append(skipped, strings.TrimSpace(command))
			continue
		}
		out, err := r.execute(step)
		require.NoError(t, err, "%s\n%s", step.Code, out)
		printed.WriteString(out)
	}

	require.Equal(t, []string{"make demo", "make test", "bin/tidemark serve &"}, skipped, "the reader has a server already")
	for what, pattern := range map[string]string{
		"the installation":                 `(?m)^installed duckdb==`,
		"the view through psql":            `/pricing +\| +1 +\| +40`,
		"the query of the ingested record": `(?m)^Bergen +12\.5$`,
		"the query from Python":            `│ Bergen +│ +12\.5 │`,
		"the read through Iceberg":         `\[\{'id': 1, 'city': 'Bergen', 'total': 12\.5\}\]`,
		"the count of captured rows":       `(?m)^count\n *321$`,
		"the verification":                 `crm\.customers +321 +equal`,
		"the consumed record":              `(?m)^\{"id": 1, "city": "Bergen", "total": 12\.5\}$`,
	} {
		require.Regexp(t, pattern, printed.String(), what)
	}
	out, err := r.execute(docsteps.Step{Kind: docsteps.Shell, Code: `tidemark sql "delete from crm.customers where id = 1"`})
	require.Error(t, err)
	require.Contains(t, out, `capture "crm" keeps table "crm.customers" equal to its source`)
	r.do(docsteps.Step{Kind: docsteps.Python, Code: `import pyarrow.parquet as pq; assert pq.read_table("trips.parquet")["fare"].to_pylist() == [12.5, 8]`})
}
