package laketable

import "context"

// versionLead is how far a table stays ahead of the one that it is to replace, which goes on committing until then.
const versionLead = 16

// Identity is what lets engines and catalogs take a table for a later state of another. They compare the UUIDs, and accept only
// rising sequence numbers.
type Identity struct {
	UUID    string
	Version int64
}

// ReadIdentity reads the metadata file that a pointer names.
func ReadIdentity(ctx context.Context, storage Storage, pointer string) (Identity, error) {
	m, err := readMetadataFile(ctx, storage, pointer)
	if err != nil {
		return Identity{}, err
	}
	version, _ := writtenFor(pointer)
	return Identity{UUID: m.UUID, Version: version}, nil
}

// continues reports whether the table can take the place of another, as it is.
func (t *Table) continues(replaced Identity) bool {
	return replaced.UUID == "" || (t.metadata.UUID == replaced.UUID && t.version >= replaced.Version+versionLead/2)
}

// takeOver makes a version that is being built one that [Table.continues] another table.
func (t *Table) takeOver(replaced Identity) {
	if !t.continues(replaced) {
		t.metadata.UUID = replaced.UUID
		t.version = max(t.version, replaced.Version+versionLead)
	}
}
