package lake

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// MODEL_SEEDS=FROM:TO sets the seeds, without TO. MODEL_TABLES runs only some tables of each, such as "t03 t07".
func TestReadersGetOnlyAnswersOfTheModelWhileTablesChange(t *testing.T) {
	tables := os.Getenv("MODEL_TABLES")
	var from, to int
	_, err := fmt.Sscanf(cmp.Or(os.Getenv("MODEL_SEEDS"), "0:1"), "%d:%d", &from, &to)
	require.NoError(t, err)
	require.Less(t, from, to)
	for seed := from; seed < to; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			args := append([]string{fmt.Sprint(seed), tableOptions()}, strings.Fields(tables)...)
			c := install.OldestDuckDBPython(filepath.Join("tablemodel", "main.py"), args...)
			path := filepath.Join(install.Root(), "python", "src")
			c.Env = append(os.Environ(), "TIDEMARK="+binary, "PYTHONPATH="+path, "PYTHONDONTWRITEBYTECODE=1")
			out, err := c.CombinedOutput()
			t.Logf("%s", out)
			require.NoError(t, err)
		})
	}
}

// tableOptions returns the names of all options that a table can have, so that the model fails for one that it lacks.
func tableOptions() string {
	var names []string
	for field := range reflect.TypeFor[protocol.Options]().Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		names = append(names, name)
	}
	return strings.Join(names, ",")
}
