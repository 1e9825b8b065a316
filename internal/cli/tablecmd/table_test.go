package tablecmd

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func define(t *testing.T, args ...string) (*cobra.Command, *Definition) {
	c := &cobra.Command{}
	d := AddDefinition(c, "")
	require.NoError(t, c.ParseFlags(args))
	return c, d
}

func TestFlagsBecomeOptions(t *testing.T) {
	_, d := define(t, strings.Fields("--buckets 4 --primary-key a,b --aggregate n=sum --retention 2s --delete-retention 3s "+
		"--retention-bytes 1KiB --lake --lake-freshness 4s --log-retention 5s")...)
	require.Equal(t, protocol.Options{
		Buckets: 4, PrimaryKey: []string{"a", "b"}, Aggregates: map[string]string{"n": "sum"}, RetentionMs: 2000, DeleteRetentionMs: 3000,
		RetentionBytes: 1024, Lake: true, LakeFreshnessMs: 4000, LogRetentionMs: 5000,
	}, d.Options())
}

func TestAnExistingTableIsRefusedOnlyIfItContradictsAFlagThatWasGiven(t *testing.T) {
	table := &protocol.Table{
		Name: "trips", Options: protocol.Options{Buckets: 4, RetentionMs: 60_000},
		Schemas: []protocol.Schema{{Schema: arrowtest.Schema("id int64, city string")}},
	}
	for arg, want := range map[string]string{
		"--buckets=4":            "",
		"--retention=60s":        "",
		"--schema=city string":   "",
		"--buckets=1":            `exists with --buckets "4", not "1"`,
		"--schema=id int32":      "without the column id int32",
		"--schema=fare float64":  "without the column fare float64",
		"--bucket-key=id":        "--bucket-key",
		"--partition-by=city":    "--partition-by",
		"--primary-key=id":       "--primary-key",
		"--merge=first":          "--merge",
		"--version-column=id":    "--version-column",
		"--versioned-deletes":    "--versioned-deletes",
		"--delete-retention=1h":  "--delete-retention",
		"--aggregate=id=sum":     "--aggregate",
		"--add-columns":          "--add-columns",
		"--retention=0":          "--retention",
		"--retention-bytes=1MiB": "--retention-bytes",
		"--compression=lz4":      "--compression",
		"--byte-planes":          "--byte-planes",
		"--lake":                 "--lake",
		"--lake-freshness=1h":    "--lake-freshness",
		"--log-retention=1h":     "--log-retention",
	} {
		c, d := define(t, arg)
		schema, err := d.Schema(c)
		require.NoError(t, err)
		if want == "" {
			require.NoError(t, d.Check(table, schema), arg)
		} else {
			require.ErrorContains(t, d.Check(table, schema), want, arg)
		}
	}
}

func TestAFlagSetToZeroIsAChange(t *testing.T) {
	check := func(args ...string) error {
		c := newAlter(nil)
		require.NoError(t, c.ParseFlags(args))
		return c.PreRunE(c, nil)
	}
	require.ErrorContains(t, check(), "nothing to change")
	require.ErrorContains(t, check("--add=tip"), "--add: ")
	for _, arg := range []string{"--retention=0", "--retention-bytes=0", "--add-columns=false", "--lake=false", "--lake-freshness=0", "--log-retention=0"} {
		require.NoError(t, check(arg), arg)
	}
}

func TestALakeHasNoLagOnlyIfNoRowWaits(t *testing.T) {
	for rows, want := range map[int64]string{0: "none", 3: "3 rows, under 2s", -1: "under 2s"} {
		require.Contains(t, lakeFacts(&protocol.LakeStatus{LagRows: rows, LagMs: 1500}), setting{"lake lag", want})
	}
}
