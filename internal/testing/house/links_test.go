package house

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var (
	localLink   = regexp.MustCompile(`\]\(([\w./-]*)(?:#([\w-]+))?\)`)
	heading     = regexp.MustCompile(`(?m)^#+ (.*)`)
	namedAnchor = regexp.MustCompile(`<a id="([\w-]+)">`)
	punctuation = regexp.MustCompile(`[^\w -]`)
)

func TestLinksBetweenPagesResolve(t *testing.T) {
	for _, pattern := range []string{"../../../*.md", "../../../docs/*.md"} {
		pages, err := filepath.Glob(pattern)
		require.NoError(t, err)
		require.NotEmpty(t, pages)
		for _, page := range pages {
			text, err := os.ReadFile(page)
			require.NoError(t, err)
			for _, m := range localLink.FindAllStringSubmatch(string(text), -1) {
				target := page
				if m[1] != "" {
					target = filepath.Join(filepath.Dir(page), m[1])
				}
				checkLink(t, page, target, m[2])
			}
		}
	}
}

func TestLinksThatReleasesGiveOutResolve(t *testing.T) {
	const list = "internal/testing/house/testdata/released_links.txt"
	for _, link := range strings.Fields(readFile(t, list)) {
		page, anchor, _ := strings.Cut(link, "#")
		checkLink(t, list, filepath.Join("../../..", page), anchor)
	}
}

// The site's navigation is made from the index, so this also keeps that complete.
func TestTheIndexAndTheREADMEHaveEveryPageInTheSameGroup(t *testing.T) {
	inIndex := map[string]string{}
	for _, section := range strings.Split(readFile(t, "docs/README.md"), "\n## ")[1:] {
		group, items, _ := strings.Cut(section, "\n")
		for _, m := range localLink.FindAllStringSubmatch(items, -1) {
			inIndex[filepath.Join("docs", m[1])] = strings.ToLower(group)
		}
	}
	inREADME := map[string]string{}
	_, table, _ := strings.Cut(readFile(t, "README.md"), "| subject | pages |\n")
	for _, row := range regexp.MustCompile(`(?m)^\| (.+?) \|(.*)`).FindAllStringSubmatch(table, -1) {
		for _, m := range localLink.FindAllStringSubmatch(row[2], -1) {
			inREADME[m[1]] = strings.ToLower(row[1])
		}
	}
	require.Equal(t, inIndex, inREADME, "docs/README.md, and the table in README.md")

	pages, err := filepath.Glob("../../../docs/*.md")
	require.NoError(t, err)
	for _, page := range pages {
		name := "docs/" + filepath.Base(page)
		assert.True(t, name == "docs/README.md" || inIndex[name] != "", "list %s in docs/README.md and in README.md", name)
	}
}

func checkLink(t *testing.T, source, target, anchor string) {
	t.Helper()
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
