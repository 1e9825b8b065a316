package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"text/template"

	"github.com/tidemark-io/tidemark/interop/bench/figure"
)

var (
	pages = []string{"README.md", "docs/benchmarks.md"}
	// section finds the name of a template, and the text that it replaces.
	section = regexp.MustCompile(`(?s)<!-- bench:(\S+) begin -->\n(.*?)<!-- bench:\S+ end -->`)
)

// write puts the figures of dir into the repository at root. It changes no file unless all figures can be published. With
// names, it fills only those sections, and states their commit in each.
func write(dir, root string, names ...string) error {
	tables, err := template.ParseFiles(filepath.Join(root, "bench", "tables.tmpl"))
	if err != nil {
		return err
	}
	r := &results{dir: dir, figures: map[string]map[figure.Key][]float64{}, outputs: map[string]string{}, charts: map[string]drawing{}}
	if unknown := slices.IndexFunc(names, func(name string) bool { return tables.Lookup(name) == nil }); unknown >= 0 {
		return fmt.Errorf("no section is called %s", names[unknown])
	}
	for _, t := range tables.Templates() { // so that the conditions cover all benchmarks
		if !isChosen(t.Name(), names) {
			continue
		}
		if err := t.Execute(io.Discard, r); err != nil {
			return err
		}
	}
	if r.Conditions.Commit == "" {
		return errors.New("these sections have no figures, and so no commit or machine to state; name one that has figures too")
	}
	files := map[string]string{}
	for _, page := range pages {
		text, err := os.ReadFile(filepath.Join(root, page))
		if err != nil {
			return err
		}
		if files[page], err = fillSections(string(text), tables, r, names); err != nil {
			return err
		}
	}
	for name, c := range r.charts {
		files[filepath.Join("docs", "charts", name+".svg")] = c.svg()
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(root, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

func isChosen(section string, names []string) bool {
	return len(names) == 0 || slices.Contains(names, section)
}

func fillSections(page string, tables *template.Template, r *results, names []string) (string, error) {
	var filled strings.Builder
	copied := 0
	for _, at := range section.FindAllStringSubmatchIndex(page, -1) {
		name, begin, end := page[at[2]:at[3]], at[4], at[5]
		if !isChosen(name, names) {
			continue
		}
		var text strings.Builder
		if err := tables.ExecuteTemplate(&text, name, r); err != nil {
			return "", err
		}
		filled.WriteString(page[copied:begin] + "\n" + strings.TrimSpace(text.String()) + "\n\n")
		if len(names) > 0 {
			fmt.Fprintf(&filled, "These figures are of commit %s.\n\n", r.Conditions.Commit)
		}
		copied = end
	}
	return filled.String() + page[copied:], nil
}
