package compat

import (
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/avro"
)

func readsAvro(reader, writer *avro.Schema) []string {
	root := reader.Root()
	removeImplicitDefaults(root)
	strict, err := root.Schema(avro.WithLaxNames(func(string) error { return nil })) // the names were checked
	if err == nil {
		err = avro.CheckCompatibility(writer, strict)
	}
	e, incompatible := errors.AsType[*avro.CompatibilityError](err)
	switch {
	case err == nil:
		return nil
	case !incompatible:
		return []string{err.Error()}
	case e.WriterType == "":
		return []string{e.Path + ": " + e.Detail}
	}
	return []string{fmt.Sprintf("%s: %s (reader %s, writer %s)", e.Path, e.Detail, e.ReaderType, e.WriterType)}
}

// removeImplicitDefaults moves null to the end of a field's union. The library gives a field that begins with null that default
// even if it declares none, but the readers of Java and Python do not.
func removeImplicitDefaults(node *avro.SchemaNode) {
	if node == nil {
		return
	}
	for i := range node.Fields {
		field := &node.Fields[i]
		removeImplicitDefaults(&field.Type)
		if branches := field.Type.Branches; !field.HasDefault && len(branches) > 0 && branches[0].Type == "null" {
			field.Type.Branches = slices.Concat(branches[1:], branches[:1])
		}
	}
	for i := range node.Branches {
		removeImplicitDefaults(&node.Branches[i])
	}
	removeImplicitDefaults(node.Items)
	removeImplicitDefaults(node.Values)
}
