package filter

import (
	"slices"
	"strings"
)

// UsesNow reports whether the result of the filter depends on when it is compiled.
func (e *Expr) UsesNow() bool {
	return e.root.has(func(o operand) bool { return o.kind == nowOperand })
}

// SearchesLists reports whether the filter has list_contains.
func (e *Expr) SearchesLists() bool { return e.root.searchesLists() }

func (n node) searchesLists() bool {
	return n.op == opContains || slices.ContainsFunc(n.terms, node.searchesLists)
}

// Flatten returns the paths that a filter reads, each once, and a filter that reads each as the column with its [FlatName]. It is
// for callers that find the fields themselves.
func (e *Expr) Flatten() (flat *Expr, paths [][]string) {
	seen := map[string]bool{}
	root := e.root.rewrite(func(o operand) operand {
		if o.kind != columnOperand {
			return o
		}
		name := FlatName(o.path)
		if !seen[name] {
			seen[name] = true
			paths = append(paths, slices.Clone(o.path))
		}
		o.path = []string{name}
		return o
	})
	return &Expr{root}, paths
}

// FlatName joins a path with dots. A name with a dot or a quote is quoted, so that different paths have different results.
func FlatName(path []string) string {
	names := slices.Clone(path)
	for i, name := range names {
		if strings.ContainsAny(name, `."`) {
			names[i] = quote(name, `"`)
		}
	}
	return strings.Join(names, ".")
}
