package lake

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/interop/server"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/objstore/mem"
	"github.com/tidemark-io/tidemark/vfs"
)

func TestAfterARecoveryARepairAndAPurgeTheStoreHasNoDeletedValue(t *testing.T) {
	const secret = "0qX7vZp1LkW9"
	store := filepath.Join(t.TempDir(), "store")
	first := startTidemark(t, "--store", "file://"+store)
	at := "--flight=" + first.FlightAddr()
	command(t, "", "table", "create", "log", at, "--schema=id int64, v string", "--lake", "--lake-history=7d")
	command(t, "", "table", "create", "keyed", at, "--schema=id int64, v string", "--lake", "--primary-key=id")
	for n := range 4 { // the catalog in the store lags some commits behind
		for _, table := range []string{"log", "keyed"} {
			command(t, fmt.Sprintf("id,v\n%d,%s\n", n, secret), "write", table, at)
			command(t, "", "table", "sync", table, at)
		}
	}
	require.NoError(t, first.Kill())

	second, err := server.NewTidemark(server.TidemarkOptions{Dir: t.TempDir(), Binary: binary, Args: []string{"--store", "file://" + store}})
	require.NoError(t, err)
	command(t, "", "recover", "--store", "file://"+store, "--data-dir", second.DataDir(), "--execute")
	start(t, second)
	at = "--flight=" + second.FlightAddr()
	command(t, "id,v\n4,"+secret+"\n5,kept\n", "write", "log", at)
	command(t, "", "table", "trim", "log", at, "--before=5", "--execute")
	command(t, "id,v\n0,kept\n", "write", "keyed", at)
	for _, key := range []string{"1", "2", "3"} {
		command(t, "", "delete", "keyed", key, at)
	}
	command(t, "", "table", "sync", "log", at)
	manifests, err := filepath.Glob(filepath.Join(store, "lake/default/log-*/metadata/*.manifest.avro"))
	require.NoError(t, err)
	for _, manifest := range manifests {
		require.NoError(t, os.Remove(manifest))
	}
	require.Contains(t, command(t, "", "table", "repair", "log", at), "damage: manifest lake/default/log-")
	require.Contains(t, command(t, "", "table", "repair", "log", at, "--execute"), "repaired log\n")

	objects, err := dir.Open(vfs.OS(), store)
	require.NoError(t, err)
	defer func() { _ = objects.Close() }()
	require.NotEmpty(t, laketest.Search(t, objects, secret))
	for table, want := range map[string]string{"log": "id,v\n5,kept\n", "keyed": "id,v\n0,kept\n"} {
		require.Contains(t, command(t, "", "table", "purge", table, at, "--execute"), "overriding --lake-history")
		require.Equal(t, want, command(t, "", "read", table, at, "--format=csv"))
	}
	require.Empty(t, laketest.Search(t, objects, secret))
	require.NoError(t, second.Kill())
	require.Contains(t, command(t, "", "check", "--deep", "--store", "file://"+store, "--data-dir", second.DataDir()), "damage 0")
}

// holdersOnDisk returns the files below a directory that have a value, also in a compressed form.
func holdersOnDisk(t *testing.T, root, value string) []string {
	copies := mem.New()
	require.NoError(t, filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return nil // the server deletes files meanwhile
		}
		content, err := os.ReadFile(path)
		if err != nil || len(content) == 0 {
			return nil
		}
		return copies.Put(t.Context(), "data"+strings.ReplaceAll(strings.TrimPrefix(path, root), "/.", "/dot-"), content)
	}))
	return laketest.Search(t, copies, value)
}

func TestAfterAPurgeTheDataDirectoryHasNoDeletedValueInAnyForm(t *testing.T) {
	const secret = "0qX7vZp1LkW9" // it sorts first, so it is also a minimum in statistics
	s := startTidemark(t)
	at := "--flight=" + s.FlightAddr()
	run := func(input string, args ...string) string { return command(t, input, append(args, at)...) }
	run("", "table", "create", "bykey", "--schema=k string, n int64", "--primary-key=k", "--lake")
	run("", "table", "create", "bypartition", "--schema=k string, n int64", "--primary-key=k", "--partition-by=k", "--lake")
	run("", "table", "create", "dropped", "--schema=k string, n int64", "--lake")
	run("", "table", "create", "rebuilt", "--schema=k string, n int64", "--primary-key=k", "--lake")
	tables := []string{"bykey", "bypartition", "dropped", "rebuilt"}
	for round := range 2 { // the second fills the lakes' index of keys
		for _, table := range tables {
			run(fmt.Sprintf("k,n\n%s,%d\nkept,1\n", secret, round), "write", table)
			run("", "table", "sync", table)
		}
	}
	run("k,n\n"+strings.Repeat("kept,1\n", 5000), "write", "dropped") // enough for statistics
	run("", "read", "dropped", "--where=n = 7")
	run("", "table", "rebuild", "rebuilt", "--buckets=2")
	require.NoError(t, s.Stop(t.Context())) // which saves snapshots and statistics
	require.NoError(t, s.Start(t.Context()))
	before := strings.Join(holdersOnDisk(t, s.DataDir(), secret), " ")
	for _, place := range []string{"tidemark-kv/", "tidemark-stats/", "tidemark-objects/lake/", "meta"} {
		require.Contains(t, before, place)
	}

	run("", "table", "alter", "dropped", "--drop=k")
	for _, table := range tables {
		if table != "dropped" {
			run("", "delete", table, secret)
		}
	}
	for _, table := range tables {
		require.Contains(t, run("", "table", "purge", table, "--execute"), "purged "+table+"\n")
	}
	require.Empty(t, holdersOnDisk(t, s.DataDir(), secret))
	require.NoError(t, s.Kill())
	require.NoError(t, s.Start(t.Context()))
	for _, table := range []string{"bykey", "bypartition", "rebuilt"} {
		require.Equal(t, "k,n\nkept,1\n", run("", "read", table, "--format=csv"))
	}
	require.Equal(t, 1+5004, strings.Count(run("", "read", "dropped", "--format=csv"), "\n"))
}
