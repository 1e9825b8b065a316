package main

import (
	"encoding/json"
	"encoding/xml"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	emptyPage  = "before\n<!-- bench:machine begin -->\n<!-- bench:machine end -->\n<!-- bench:t begin -->\nold\n<!-- bench:t end -->\nafter\n"
	testTables = `{{define "machine"}}{{.Conditions.Commit}} {{.Conditions.StealPercent}}{{end}}
{{define "t"}}{{.Cells "a: rate" "us" "them"}} | {{.Ratio "a: rate" "us" "them"}} | {{.Cells "b: ms" "us"}}
{{.Bar (.Chart "c" "title") "" "label" "a: rate" "them"}}{{end}}`
)

// repository also has the results of the benchmarks a and b. changed replaces some of its files.
func repository(t *testing.T, changed map[string]string) string {
	root := t.TempDir()
	for _, files := range []map[string]string{{
		"README.md": "", "docs/benchmarks.md": emptyPage, "docs/charts/c.svg": "", "bench/tables.tmpl": testTables,
		"a.txt":  "Benchmark figure\trate\tus\t1234\nother\nfigure\trate\tus\t9.96\nfigure\trate\tus\t5e6\nfigure\trate\tthem\t2468\n",
		"b.txt":  "figure\tms\tus\t0.0501\nfigure\tms\tus\t0.0502\n",
		"a.json": `{"Commit": "c1"}`, "b.json": `{"Commit": "c1", "StealPercent": 2}`,
	}, changed} {
		for name, text := range files {
			require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(root, name)), 0o755))
			require.NoError(t, os.WriteFile(filepath.Join(root, name), []byte(text), 0o644))
		}
	}
	return root
}

func contents(t *testing.T, dir, name string) string {
	text, err := os.ReadFile(filepath.Join(dir, name))
	require.NoError(t, err)
	return string(text)
}

func TestSectionsGetMediansRangesAndRatios(t *testing.T) {
	root := repository(t, nil)
	require.NoError(t, write(root, root))
	require.Equal(t, "before\n<!-- bench:machine begin -->\n\nc1 2\n\n<!-- bench:machine end -->\n"+
		"<!-- bench:t begin -->\n\n1,200 (10–5,000,000) | 2,500 | **0.50** | 0.050\n\n<!-- bench:t end -->\nafter\n", contents(t, root, "docs/benchmarks.md"))
	require.Contains(t, contents(t, root, "docs/charts/c.svg"), ">2,500<")
}

func TestASectionThatIsWrittenAloneStatesItsCommit(t *testing.T) {
	root := repository(t, nil)
	require.ErrorContains(t, write(root, root, "other"), "no section is called other")
	require.ErrorContains(t, write(root, root, "machine"), "have no figures")
	require.NoError(t, write(root, root, "t"))
	page := contents(t, root, "docs/benchmarks.md")
	require.Contains(t, page, "0.050\n\nThese figures are of commit c1.\n\n<!-- bench:t end -->")
	require.NotContains(t, page, "c1 2")
}

func TestATableCanListAllThatWasMeasuredInOrder(t *testing.T) {
	root := repository(t, map[string]string{
		"bench/tables.tmpl": `{{define "t"}}{{range .Measured "b" "us"}}{{.}}={{$.Cells (print "b: " .) "us"}};{{end}}{{end}}`,
		"b.txt":             "figure\tz\tus\t10\nfigure\ty\tthem\t20\nfigure\ta\tus\t30\nfigure\tz\tus\t10\n",
	})
	require.NoError(t, write(root, root, "t"))
	require.Contains(t, contents(t, root, "docs/benchmarks.md"), "\nz=10;a=30;\n")
}

func TestANegativeFigureKeepsTwoDigits(t *testing.T) {
	require.Equal(t, "-0.45", number(-0.4475))
	require.Equal(t, "-120", number(-123))
}

func TestNothingIsPublishedUnlessAllRunsAreUndisturbedAndOfOneCommit(t *testing.T) {
	for want, changed := range map[string]map[string]string{
		"other programs took 40.0%":    {"b.json": `{"Commit": "c1", "OthersPercent": 40}`},
		"other virtual machines 40.0%": {"b.json": `{"Commit": "c1", "StealPercent": 40}`},
		"not committed":                {"a.json": `{"Commit": "c1-dirty"}`},
		"it is of commit c2":           {"b.json": `{"Commit": "c2"}`},
		"on another":                   {"b.json": `{"Commit": "c1", "Machine": "another"}`},
		"has not run to its end":       {"b.json": ""},
		`has not measured "ms"`:        {"b.txt": ""},
		"no finite number":             {"b.txt": "figure\tms\tus\tNaN\n"},
	} {
		root := repository(t, changed)
		require.ErrorContains(t, write(root, root), want)
		require.Equal(t, emptyPage, contents(t, root, "docs/benchmarks.md"))
	}
}

func TestABenchmarkIsRepeatedUnlessItsRunCanBePublished(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "git"), []byte("#!/bin/sh\n[ $1 = status ] || printf c1\n"), 0o755))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	setLoad := func(percent float64) {
		c, err := readConditions(dir, "a")
		require.NoError(t, err)
		c.OthersPercent, c.StealPercent = percent, 0
		text, err := json.Marshal(c)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, "a.json"), text, 0o644))
	}
	require.NoError(t, run(dir, "a", []string{"echo", "first"}))
	setLoad(0)
	require.NoError(t, run(dir, "a", []string{"false"}))
	require.Equal(t, "first\n", contents(t, dir, "a.txt"))
	setLoad(50)
	require.ErrorContains(t, run(dir, "a", []string{"false"}), "a has failed")
	require.NoFileExists(t, filepath.Join(dir, "a.json"))
}

func TestOnlyAChangeOfTheProductOutdatesFigures(t *testing.T) {
	t.Chdir(t.TempDir())
	git := func(args ...string) {
		identity := []string{"-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"}
		out, err := exec.Command("git", append(identity, args...)...).CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	add := func(name string) {
		require.NoError(t, os.MkdirAll(filepath.Dir(name), 0o755))
		require.NoError(t, os.WriteFile(name, nil, 0o644))
	}
	measured := func() string {
		commit, err := measuredCommit()
		require.NoError(t, err)
		return commit
	}
	commit := func(name string) string {
		add(name)
		git("add", name)
		git("commit", "-m", name)
		return measured()
	}
	git("init")
	first := commit("kafkalog/log.go")
	for _, name := range []string{"docs/charts/c.svg", "README.md", "bench/all.sh", "interop/bench/main.go", "kafkalog/log_test.go"} {
		require.Equal(t, first, commit(name), name)
	}
	second := commit("go.mod")
	require.NotEqual(t, first, second)
	add("docs/page.md")
	require.Equal(t, second, measured())
	add("interop/bench/other.go")
	require.Equal(t, second+"-dirty", measured())
}

func TestAChartIsWellFormedAndToScale(t *testing.T) {
	var got struct {
		Title string `xml:"title"`
		Rects []struct {
			Width string `xml:"width,attr"`
		} `xml:"rect"`
	}
	require.NoError(t, xml.Unmarshal([]byte(chart{"a < b", []bar{{"g", "x & y", 1}, {"g", "z", 4}}}.svg()), &got))
	require.Equal(t, "a < b", got.Title)
	require.Equal(t, []string{"95.0", "380.0"}, []string{got.Rects[1].Width, got.Rects[2].Width})
}

func TestATimelineHasItsValuesInOrderOnALogarithmicScale(t *testing.T) {
	var got struct {
		Line struct {
			Points string `xml:"points,attr"`
		} `xml:"polyline"`
	}
	chart := timeline{title: "a < b", phases: []string{"x & y", "z"}, lines: []series{{label: "<", values: []float64{100, 0.5, 10, 1}}}}
	require.NoError(t, xml.Unmarshal([]byte(chart.svg()), &got))
	require.Equal(t, "142.0,64.0 314.0,304.0 486.0,184.0 658.0,304.0", got.Line.Points)
}
