package command

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"
)

func (s tableShell) sorted(line string) []string {
	return slices.Sorted(slices.Values(strings.Fields(s.run(line+" --format csv", ""))[1:]))
}

func TestADirectoryIsWrittenWithTheColumnsOfItsFolders(t *testing.T) {
	s, dir := newTableShell(t), t.TempDir()
	put := func(name, content string) string {
		path := filepath.Join(dir, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
		return path
	}
	first := put("day=2026-01-01/region=a%2Fb/part-0.csv", "n\n1\n")
	put("day=2026-01-02/region=__HIVE_DEFAULT_PARTITION__/000000_0", "n\n2\n")
	put("day=2026-01-03/region=c/part-0.csv", "n\n3\n")
	for _, name := range []string{"_SUCCESS", ".part-0.crc", "README.txt", "_temporary/part-1.csv"} {
		put(name, "n\n9\n")
	}
	require.Regexp(t, `day +date\nregion +string`, s.run("write t --create --partition-by day,region "+dir, ""))
	require.Equal(t, []string{"1,2026-01-01,a/b", "2,2026-01-02,", "3,2026-01-03,c"}, s.sorted("read t"))

	const two = " --partition day=2026-01-01 --partition day=2026-01-03"
	require.Equal(t, []string{"1", "3"}, s.sorted("read t --columns n"+two))
	require.Equal(t, []string{"3"}, s.sorted("read t --columns n --partition region=c"+two))
	s.fails("read t --partition day=2026-01-09"+two, "", ExitFailed, "no partition")
	s.run("table drop t --partition day=2026-01-01/region=a%2Fb --partition day=2026-01-03/region=c", "")
	require.Equal(t, []string{"2"}, s.sorted("read t --columns n"))

	s.run("write plain --create --no-folder-columns "+first, "")
	s.fails("write plain "+first, "", ExitOK, `no column "region", so a folder's name is left out`)
	s.fails("write plain "+dir, "", ExitFailed, `no column "day"`)
	put("_delta_log/0.json", "{}")
	s.fails("write t "+dir, "", ExitFailed, "Delta Lake")
}

func TestAFileOfAnyFormatIsStoredWholeOrNotAtAll(t *testing.T) {
	s := newTableShell(t)
	s.run("write source --create --format csv", "n\n1\n2\n300\n")
	for _, format := range []string{"csv", "jsonl", "arrow", "parquet"} {
		path := filepath.Join(t.TempDir(), "rows")
		s.run("table create "+format+" --schema n:int8", "")
		require.NoError(t, os.WriteFile(path, []byte(s.run("read source --format "+format, "")), 0o600))
		s.fails("write "+format+" "+path, "", ExitFailed, "\n0 rows stored")
		require.NoError(t, os.WriteFile(path, []byte(s.run("read source --where n<3 --format "+format, "")), 0o600))
		s.run("write "+format+" "+path, "")
		require.Equal(t, []string{"1", "2"}, s.sorted("read "+format))
	}
}

func TestARefusedInputCreatesNoTable(t *testing.T) {
	s := newTableShell(t)
	s.fails("write t --create --schema n:int8", "n\nx\n", ExitFailed, "not a valid int8")
	s.fails("write t --create --primary-key k", "k,n\n,1\n2,2\n", ExitFailed, "a value is required")
	s.fails("write t --create --primary-key k --aggregate n=sum", "k,n\n1,9000000000000000000\n1,9000000000000000000\n", ExitFailed, "overflows")
	s.fails("write t --create --partition-by k", "k\n"+strings.Repeat("x", 5000)+"\n", ExitFailed, "the limit is")
	s.fails("write t --create --lake --schema at:timestamp(s) --epoch s", "at\n9300000000000\n", ExitFailed, `"at"`)
	s.fails("write t --create --epoch s", "at\n1700000000\n", ExitUsage, "--schema")
	s.fails("table describe t", "", ExitFailed, "not")
	require.Contains(t, s.run("write t --create", "k,n\n"), "created t")
}

func TestAChangelogAppliesToAnotherTable(t *testing.T) {
	s := newTableShell(t)
	create := func(name string, flags ...string) {
		done(t, "", append(s.args("table create "+name+" --primary-key id --buckets 2"), append(flags, "--schema", "id int64, v string not null, n int64")...)...)
	}
	create("t")
	s.run("write t", "id,v,n\n1,a,1\n2,b,1\n3,c,1\n1,d,2\n")
	s.run("delete t 2", "")
	for _, format := range []string{"csv", "jsonl", "parquet", "arrow"} {
		changes := s.run("read t --changes --format "+format, "")
		create(format)
		s.run("write --ignore-extra "+format, changes)
		s.run("write --create --primary-key id new"+format, changes)
		require.Equal(t, []string{"1,d,2", "3,c,1"}, s.sorted("read "+format))
		require.Equal(t, []string{"1,d,2", "3,c,1"}, s.sorted("read new"+format))
	}
	const keyOnly = "id,v,_change\n1,,-D\n4,e,\n"
	s.run("write csv", keyOnly)
	s.run("write log --create", keyOnly)
	s.run("write parquet", s.run("read log --format parquet", ""))
	require.Equal(t, []string{"3,c,1", "4,e,"}, s.sorted("read csv"))
	require.Equal(t, []string{"3,c,1", "4,e,"}, s.sorted("read parquet"))
	s.fails("write csv", "id,v,_change\n5,f,+I\n3,,gone\n", ExitFailed, "line 3, column \"_change\": \"gone\" is not +I, -U, +U or -D\n0 rows stored")
	s.fails("write csv", "id,v,_change\n,,-D\n3,x,-D\n", ExitFailed, `column "id": a value is required`)

	create("sums", "--aggregate", "n=sum")
	s.fails("write sums", s.run("read t --changes --format csv", ""), ExitFailed, "-U")
	s.run("table create plain --schema id:int64,v:string", "")
	s.fails("write plain", keyOnly, ExitFailed, "has no primary key")
}

func TestJSONLinesAsPatchesKeepOmittedKeys(t *testing.T) {
	s := newTableShell(t)
	done(t, "", append(s.args("table create t --primary-key id --buckets 3"), "--schema", "id int64, v string not null, n int64")...)
	var rows, patches strings.Builder
	var want []string
	for id := range 3000 {
		fmt.Fprintf(&rows, `{"id":%d,"v":"a","n":1}`+"\n", id)
		fmt.Fprintf(&patches, []string{`{"id":%d,"v":"b"}`, `{"id":%d,"n":null}`, `{"n":2,"id":%d}`}[id%3]+"\n", id)
		want = append(want, fmt.Sprintf([]string{"%d,b,1", "%d,a,", "%d,a,2"}[id%3], id))
	}
	s.run("write t", rows.String())
	s.run("write t --patch", patches.String()+`{"id":0,"_change":"-D"}`)
	require.Equal(t, slices.Sorted(slices.Values(want[1:])), s.sorted("read t"))
	s.fails("write t --patch", `{"id":1,"v":"c"} {"id":-1,"n":1}`, ExitFailed, `needs column "v"`)
	s.fails("write t --patch", `{"id":1} {"v":"c"}`, ExitFailed, `column "id": a value is required`)
	s.fails("write t --patch", "id,v\n1,c\n", ExitFailed, "--patch needs JSON")
	s.fails("write log --create --patch", `{"id":1}`, ExitUsage, "primary key")
}

func TestDescribeShowsTheRowTTLAndWhatARetentionMeansBesideIt(t *testing.T) {
	s := newTableShell(t)
	s.run("write t --create --primary-key id --row-ttl 2d --row-ttl-column seen", "id,seen\n1,2999-01-01\n")
	require.Regexp(t, `row-ttl +48h\nrow-ttl-column +seen\nretention +48h \(of the changelog`, s.run("table describe t", ""))
	s.fails("table alter t --row-ttl 30ms", "", ExitFailed, "at least 1s")
	s.fails("table rebuild t --drop seen", "", ExitFailed, `rows expire by column "seen"`)
	s.run("table rebuild t --rename seen=last", "")
	require.Regexp(t, `row-ttl-column +last`, s.run("table describe t", ""))
	require.Regexp(t, `merge +last\nretention +1h \(only of the changelog; rows expire by row-ttl`, s.run("table alter t --row-ttl 0 --retention 1h", ""))
}

func TestVersionedDeletesOutlastLateRows(t *testing.T) {
	s := newTableShell(t)
	const definition = " --primary-key p,id --partition-by p --version-column n --versioned-deletes"
	for _, name := range []string{"t", "copy"} {
		done(t, "", append(s.args("table create "+name+definition), "--schema", "p int8, id int64, n int64 not null, v string not null")...)
	}
	require.Regexp(t, `delete-retention +168h`, s.run("table describe t", ""))
	s.run("write t", "p,id,n,v\n1,1,5,a\n1,2,5,b\n1,3,5,c\n")
	s.run("write t", "p,id,n,v,_change\n1,1,4,,-D\n1,3,,,-D\n2,1,6,,-D\n")
	s.run("delete t --keys -", "p,id,n\n1,2,6\n3,1,6\n")
	s.run("write copy", s.run("read t --changes --format csv", ""))
	for _, name := range []string{"t", "copy"} {
		s.run("table alter "+name+" --add more:int8", "")
		s.run("write "+name, "p,id,n,v\n1,2,6,late\n1,3,5,late\n2,1,5,late\n3,1,7,new\n")
		require.Equal(t, []string{"1,1,5,a,", "3,1,7,new,"}, s.sorted("read "+name))
	}
	s.fails("table create u --schema id:int8 --primary-key id --versioned-deletes", "", ExitFailed, "need a version column")
}

func TestNoFlagLosesARepeatedValueWithoutAWord(t *testing.T) {
	var visit func(c *cobra.Command)
	visit = func(c *cobra.Command) {
		for _, sub := range c.Commands() {
			visit(sub)
		}
		c.InitDefaultHelpFlag()
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if _, list := f.Value.(pflag.SliceValue); list || !c.HasParent() || f.Value.Type() == "count" {
				return
			}
			var warnings strings.Builder
			c.SetErr(&warnings)
			err := checkRepeatedFlags(c.Root(), append(strings.Fields(c.CommandPath())[1:], "--"+f.Name+"=k=1", "--"+f.Name+"=k=2"))
			require.Contains(t, fmt.Sprint(err, warnings.String()), "--"+f.Name, c.CommandPath())
		})
	}
	visit(newRoot(Streams{}))
	s := newTableShell(t)
	s.fails("delete t --keys a --keys b", "", ExitUsage, "--keys takes one value")
	s.fails("table list -o text -o json", "", ExitOK, "--output was given more than once")
	require.Contains(t, tidemark(t, "", "topic", "create", "-c", "a=1", "-c", "a=2", "--help").Err, "--config a was given more than once")
}

func TestAPartitionForEachRowIsWarnedOf(t *testing.T) {
	s := newTableShell(t)
	rows := "id,shop,day\n"
	for i := range 28 {
		rows += fmt.Sprintf("%d,%d,2026-02-%02d\n", i, i%2, i+1)
	}
	s.fails("write t --create --partition-by id --dry-run", rows, ExitOK, "--partition-by id makes 28 partitions for the first 28 rows")
	s.fails("write t --create --partition-by day(day) --dry-run", rows, ExitOK, "makes 28 partitions")
	require.NotContains(t, tidemark(t, rows, s.args("write t --create --partition-by shop,month(day)")...).Err, "warning")
	s.fails("table create u --schema id:int64,shop:int64,day:date --primary-key id --partition-by id", "", ExitOK, "a partition for each row")
	s.fails("write u --dry-run", rows, ExitOK, "makes 28 partitions")
}

func TestTheFirstYearSetsTheCenturyOfTwoDigits(t *testing.T) {
	s := newTableShell(t)
	s.fails("write t --create --first-year 26", "born\n3/14/62\n", ExitUsage, "--first-year is a year")
	s.run("write t --create --first-year 1926", "born\n3/14/62\n")
	s.csv("read t", "born\n1962-03-14\n")
}
