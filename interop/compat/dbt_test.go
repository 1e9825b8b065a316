//go:build peers

package compat

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

// dbt runs the programs of dbt's installation, with a version's adapter, in a copy of a directory.
type dbt struct {
	t           *testing.T
	python, dir string
	env         []string
}

func (v version) installDbt(t *testing.T, source string, env []string) dbt {
	install, err := server.Installed()
	require.NoError(t, err)
	site := t.TempDir()
	project, err := os.ReadFile(filepath.Join(v.tree, "dbt-tidemark", "pyproject.toml"))
	require.NoError(t, err)
	environment := "venv-dbt"
	if strings.Contains(string(project), `requires-python = ">=3.14"`) {
		environment = "venv-dbt-newest"
	}
	d := dbt{t: t, python: install.Path(environment, "bin", "python"), dir: t.TempDir()}
	d.env = slices.Concat(env, []string{"PYTHONPATH=" + site, "DO_NOT_TRACK=1", "DBT_SEND_ANONYMOUS_USAGE_STATS=false", "DBT_VERSION_CHECK=false"})
	require.FileExists(t, d.python, "run interop/setup.sh peers dbt")
	require.NoError(t, os.CopyFS(d.dir, os.DirFS(source)))
	d.run("pip", "install", "--disable-pip-version-check", "--no-index", "--no-deps", "--no-build-isolation", "--target", site, filepath.Join(v.tree, "dbt-tidemark"))
	return d
}

func (d dbt) command(module string, args ...string) *exec.Cmd {
	c := exec.CommandContext(d.t.Context(), d.python, slices.Concat([]string{"-m", module}, args)...)
	c.Dir, c.Env = d.dir, d.env
	return c
}

func (d dbt) run(module string, args ...string) {
	d.t.Helper()
	out, err := d.command(module, args...).CombinedOutput()
	require.NoError(d.t, err, "%s", out)
}

func TestAReleasedDbtAdapterPassesItsOwnTestsAgainstThisServer(t *testing.T) {
	eachBuilt(t, firstListed, func(t *testing.T, released version) {
		listener, postgres, err := server.PostgresListener()
		require.NoError(t, err)
		s := current.serve(t, t.TempDir(), append(listener, "--sql-python", sqlPython(t))...)
		postgres = append(postgres, "PGOPTIONS=-c stale_reads=on") // a test reads a view while a deployment has stopped it
		tests := released.installDbt(t, filepath.Join(released.tree, "dbt-tidemark", "tests"), append(clientEnvironment(s), postgres...))
		tests.run("pytest", "--quiet", "--disable-warnings", "--show-capture=stdout", "--basetemp", t.TempDir())
	})
}

func TestTheModelsOfAReleasedDbtAdapterStayLiveAndAreNotBuiltAnew(t *testing.T) {
	const total = `tidemark view describe marts.total --wait >&2; tidemark sql 'select * from marts.total' --format csv`
	eachBuilt(t, firstListed, func(t *testing.T, released version) {
		u := newUpgrade(t, released, stopped)
		listener, postgres, err := server.PostgresListener()
		require.NoError(t, err)
		s := u.newServer(append(listener, "--sql-python", sqlPython(t))...)
		build := func(adapter version) {
			adapter.installDbt(t, filepath.Join("testdata", "dbt"), append(clientEnvironment(s), postgres...)).run("dbt.cli.main", "build")
		}
		tableIDs := func() (ids []any) { // a model that is built anew gets another
			client := dial(t, s)
			for _, name := range []string{"marts.prices", "marts.copied", "marts.counted"} {
				table, err := client.DescribeTable(deadline(t), name)
				require.NoError(t, err)
				ids = append(ids, table.ID)
			}
			return ids
		}
		released.start(t, s)
		released.script(t, s, "", `printf 'id,item\n1,oar\n2,rope\n' | tidemark write shop.orders --create --primary-key id --buckets 1`)
		build(released)
		require.Equal(t, "total\n12\n", released.script(t, s, "", total))
		ids := tableIDs()
		u.stop(s)

		current.start(t, s)
		released.script(t, s, "", `printf 'id,item\n3,oar\n' | tidemark write shop.orders`)
		require.Equal(t, "total\n17\n", released.script(t, s, "", total))
		for _, adapter := range []version{released, current} {
			build(adapter)
			require.Equal(t, ids, tableIDs())
			// The exception is a model whose column gets PostgreSQL's type. A sum of integers was a numeric, which divides otherwise.
			require.Equal(t, "total,type\n17,BIGINT\n", released.script(t, s, "", `tidemark sql 'select total, typeof(total) as type from marts.total' --format csv`))
		}
		u.stopAndCheck(s)
	})
}

func TestTheIncrementalModelsOfAReleasedDbtAdapterGoOnUnderBothAdapters(t *testing.T) {
	const query = " select * from shop.orders {% if is_incremental() %} where version > (select max(version) from {{ this }}) {% endif %}"
	models := map[string]string{
		"history.sql": "{{ config(materialized='incremental') }}" + query,
		"latest.sql":  "{{ config(materialized='incremental', unique_key='id') }}" + query,
	}
	eachBuilt(t, firstListed, func(t *testing.T, released version) {
		u := newUpgrade(t, released, killed)
		listener, postgres, err := server.PostgresListener()
		require.NoError(t, err)
		s := u.newServer(append(listener, "--sql-python", sqlPython(t))...)
		build := func(adapter version, row string) {
			released.script(t, s, "", `printf 'id,version\n`+row+`\n' | tidemark write shop.orders`)
			project := adapter.installDbt(t, filepath.Join("testdata", "dbt"), append(clientEnvironment(s), postgres...))
			for name, model := range models {
				require.NoError(t, os.WriteFile(filepath.Join(project.dir, "models", name), []byte(model), 0o644))
			}
			project.run("dbt.cli.main", "build", "--select", "history", "latest")
		}
		released.start(t, s)
		released.script(t, s, "", "tidemark table create shop.orders --schema 'id int64, version int64' --primary-key id --buckets 1")
		build(released, "1,1")
		build(released, "2,2")
		u.stop(s)

		current.start(t, s)
		build(released, "1,3")
		build(current, "2,4")
		// A model that was built anew would lack the earlier versions.
		const read = "for model in history latest; do tidemark read marts.$model --format csv | sort | xargs; done"
		require.Equal(t, "1,1 1,3 2,2 2,4 id,version\n1,3 2,4 id,version\n", released.script(t, s, "", read))
		u.stopAndCheck(s)
	})
}
