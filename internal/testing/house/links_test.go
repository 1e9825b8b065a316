package house

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var (
	localLink   = regexp.MustCompile(`\]\(([\w./-]*)(?:#([\w-]+))?\)`)
	heading     = regexp.MustCompile(`(?m)^#+ (.*)`)
	namedAnchor = regexp.MustCompile(`<a id="([\w-]+)">`)
	testLink    = regexp.MustCompile("\\[`([Tt]est\\w+)`\\]\\(([\\w./-]+)\\)")
	testName    = regexp.MustCompile(`\b(?:Test[A-Z]|test_)\w+`)
	punctuation = regexp.MustCompile(`[^\w -]`)
)

const (
	manualIndex   = "docs/README.md"
	releasedLinks = "internal/testing/house/testdata/released_links.txt"
)

// topPages stay at the top of docs/, where the first release had them. Binaries print some of these paths.
var topPages = []string{"benchmarks.md", "cli.md", "clients.md", "design.md", "import.md", "metrics.md", "operations.md"}

// glob returns the files that match, as paths from the top of the repository.
func glob(t *testing.T, pattern string) []string {
	t.Helper()
	files, err := fs.Glob(os.DirFS("../../.."), pattern)
	require.NoError(t, err)
	require.NotEmpty(t, files, pattern)
	return files
}

func manualPages(t *testing.T) []string {
	return slices.Concat(glob(t, "docs/*.md"), glob(t, "docs/*/*.md"))
}

// groupsInIndex returns the group of each page that the index lists, in lower case.
func groupsInIndex(t *testing.T) map[string]string {
	groups := map[string]string{}
	for _, section := range strings.Split(readFile(t, manualIndex), "\n## ")[1:] {
		group, items, _ := strings.Cut(section, "\n")
		for _, m := range localLink.FindAllStringSubmatch(items, -1) {
			groups[filepath.Join("docs", m[1])] = strings.ToLower(group)
		}
	}
	return groups
}

func TestLinksBetweenPagesResolve(t *testing.T) {
	for _, page := range slices.Concat(glob(t, "*.md"), manualPages(t)) {
		for _, m := range localLink.FindAllStringSubmatch(readFile(t, page), -1) {
			target := page
			if m[1] != "" {
				target = filepath.Join(filepath.Dir(page), m[1])
			}
			checkLink(t, page, target, m[2])
		}
	}
}

func TestLinksThatReleasesGiveOutResolve(t *testing.T) {
	for link := range strings.FieldsSeq(readFile(t, releasedLinks)) {
		page, anchor, _ := strings.Cut(link, "#")
		checkLink(t, releasedLinks, page, anchor)
	}
}

func TestTheGuaranteesNameTestsThatExist(t *testing.T) {
	requireLinkedTests(t, "docs/reference/guarantees.md")
	requireLinkedTests(t, "docs/developing/tablet-contract.md")
	requireLinkedTests(t, "docs/developing/kafkalog-contract.md")
}

func requireLinkedTests(t *testing.T, page string) {
	text := readFile(t, page)
	links := testLink.FindAllStringSubmatch(text, -1)
	require.NotEmpty(t, links)
	for _, m := range links {
		name, file := m[1], filepath.Join(filepath.Dir(page), m[2])
		definition := regexp.MustCompile(`(?m)^(?:func| *def) ` + name + `\(`)
		assert.True(t, definition.MatchString(readFile(t, file)), "%s names %s, which %s lacks", page, name, file)
	}
	assert.Empty(t, testName.FindAllString(testLink.ReplaceAllString(text, ""), -1), "link each test to its file")
}

// The site's navigation is made from the index, so this also keeps that complete.
func TestEveryPageIsListedAndLiesInTheFolderOfItsGroup(t *testing.T) {
	groups := groupsInIndex(t)
	for _, page := range manualPages(t) {
		if page == manualIndex {
			continue
		}
		require.NotEmpty(t, groups[page], "list %s in docs/README.md", page)
		name := filepath.Base(page)
		folder := strings.ReplaceAll(groups[page], " ", "-")
		if slices.Contains(topPages, name) {
			folder = ""
		}
		assert.Equal(t, filepath.Join("docs", folder, name), page)
	}
}

func checkLink(t *testing.T, source, target, anchor string) {
	t.Helper()
	target = filepath.Join("../../..", target)
	if _, err := os.Stat(target); !assert.NoError(t, err, source) || anchor == "" {
		return
	}
	content, err := os.ReadFile(target)
	require.NoError(t, err)
	var anchors []string
	for _, m := range heading.FindAllStringSubmatch(string(content), -1) {
		anchors = append(anchors, strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
	}
	for _, m := range namedAnchor.FindAllStringSubmatch(string(content), -1) {
		anchors = append(anchors, m[1])
	}
	assert.Contains(t, anchors, anchor, "%s links to %s", source, target)
}
