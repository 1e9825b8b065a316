package arrowcast

import (
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
)

// A table stores an extension column as its storage type, and keeps the extension's name and parameters under keys that
// Arrow libraries do not interpret.
const arrowExtension, keptExtension = "ARROW:extension:", "tidemark:extension:"

// keepExtension moves a column's extension to the kept keys, unless the table changes its storage type.
func keepExtension(f arrow.Field) arrow.Field {
	if t, ok := f.Type.(arrow.ExtensionType); ok {
		metadata := f.Metadata.ToMap()
		metadata[arrowExtension+"name"], metadata[arrowExtension+"metadata"] = t.ExtensionName(), t.Serialize()
		f.Type, f.Metadata = t.StorageType(), arrow.MetadataFrom(metadata)
	}
	if f.HasMetadata() && arrow.TypeEqual(f.Type, plainType(f.Type)) {
		f.Metadata = renameKeys(f.Metadata, arrowExtension, keptExtension)
	}
	return f
}

// WithExtensions returns a table's schema as it is announced to Flight clients, with its extension columns marked again.
func WithExtensions(schema *arrow.Schema) *arrow.Schema {
	fields := schema.Fields()
	for i, f := range fields {
		fields[i].Metadata = renameKeys(f.Metadata, keptExtension, arrowExtension)
	}
	return arrow.NewSchema(fields, new(schema.Metadata()))
}

// IsExtension reports whether a table's column was created from an extension type.
func IsExtension(f arrow.Field) bool { return f.Metadata.FindKey(keptExtension+"name") >= 0 }

// ExtensionName returns that of a column's extension type, whether it is stored or announced, or "".
func ExtensionName(f arrow.Field) string {
	name, isAnnounced := f.Metadata.GetValue(arrowExtension + "name")
	if !isAnnounced {
		name, _ = f.Metadata.GetValue(keptExtension + "name")
	}
	return name
}

func renameKeys(metadata arrow.Metadata, from, to string) arrow.Metadata {
	keys := slices.Clone(metadata.Keys())
	for i, key := range keys {
		if rest, ok := strings.CutPrefix(key, from); ok {
			keys[i] = to + rest
		}
	}
	return arrow.NewMetadata(keys, metadata.Values())
}
