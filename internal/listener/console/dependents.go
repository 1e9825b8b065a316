package console

import (
	"slices"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// dependent is a job or a plain view that reads or fills a table.
type dependent struct {
	Kind string `json:"kind"`
	Name string `json:"name"`
}

// dependentsOf takes the full names of tables and views, with a topic as kafka.NAME. It returns what the caller may describe.
func (r *request) dependentsOf(names []string) ([]dependent, error) {
	found := []dependent{}
	if len(names) == 0 {
		return found, nil
	}
	add := func(kind, name string) {
		if d := (dependent{kind, name}); !slices.Contains(found, d) {
			found = append(found, d)
		}
	}
	isNamed := func(table string) bool { return slices.Contains(names, protocol.FullName(table)) }

	ingestions, err := r.node.Ingestions.List(r.ctx, struct{}{})
	if err != nil {
		return nil, err
	}
	for _, i := range ingestions.Ingestions {
		readsChangelog := slices.Contains(names, i.Topic)
		if readsChangelog || isNamed(protocol.KafkaDatabase+"."+i.Topic) || isNamed(i.Table) || isNamed(i.ErrorsTable) {
			add("ingestion", i.Name)
		}
	}
	if r.session.Allowed(auth.Describe, auth.Cluster()) {
		captures, err := r.node.Captures.List(r.ctx, struct{}{})
		if err != nil {
			return nil, err
		}
		for _, c := range captures.Captures {
			if slices.ContainsFunc(c.Captured, func(t protocol.CapturedTable) bool { return isNamed(t.Name) }) {
				add("capture", c.Name)
			}
		}
	}
	for _, name := range names {
		readers, err := r.node.Views.Dependents.Readers(name)
		if err != nil {
			return nil, err
		}
		for _, reader := range slices.Sorted(slices.Values(readers)) {
			if r.mayOnTable(reader, auth.Describe) {
				add("view", reader)
			}
		}
	}
	return found, nil
}

func (r *request) listDependents() (any, error) {
	dependents, err := r.dependentsOf([]string{protocol.FullName(r.name)})
	return object{"dependents": dependents}, err
}
