package arrowcast

import (
	"encoding/json"
	"maps"

	"github.com/apache/arrow-go/v18/arrow"
)

const (
	// renumberedKey is the key of a stored schema's metadata that lists, as JSON, the fields that get a new id in a lake.
	renumberedKey = "tidemark:renumbered_in_lake"
	// firstLakeID is the first such id. It is stored, so it must not change.
	firstLakeID = 1 << 25
)

// WithRenumbering returns a schema to store, in which exactly the given fields get a new id in a lake.
func WithRenumbering(schema *arrow.Schema, ids []int32) *arrow.Schema {
	var keys, values []string
	for i, key := range schema.Metadata().Keys() {
		if key != renumberedKey {
			keys = append(keys, key)
			values = append(values, schema.Metadata().Values()[i])
		}
	}
	if len(ids) > 0 {
		text, _ := json.Marshal(ids) // numbers
		keys = append(keys, renumberedKey)
		values = append(values, string(text))
	}
	return arrow.NewSchema(schema.Fields(), new(arrow.NewMetadata(keys, values)))
}

// IsLakeID reports whether an id of [Version.InLake] belongs to a renumbered field.
func IsLakeID(id int32) bool { return id >= firstLakeID }

// AsFirst returns v with the LakeIDs that it has as the first version of a table.
func (v Version) AsFirst() Version { return v.withLakeIDs(nil) }

// withLakeIDs moves what [WithRenumbering] has added from the metadata of v to its LakeIDs, which extend those of the version before.
func (v Version) withLakeIDs(before map[int32]int32) Version {
	v.LakeIDs = before
	text, renumbers := v.Schema.Metadata().GetValue(renumberedKey)
	var ids []int32
	if !renumbers || json.Unmarshal([]byte(text), &ids) != nil {
		return v
	}
	v.Schema = WithRenumbering(v.Schema, nil)
	v.LakeIDs = map[int32]int32{}
	maps.Copy(v.LakeIDs, before)
	next := int32(firstLakeID)
	for _, id := range before {
		next = max(next, id+1)
	}
	for _, id := range ids {
		v.LakeIDs[id] = next
		next++
	}
	return v
}

// LakeID returns the id that a field has in the files and the schema of a lake.
func (v Version) LakeID(id int32) int32 {
	if renumbered, ok := v.LakeIDs[id]; ok {
		return renumbered
	}
	return id
}

// InLake returns the version with the ids of a lake in place of the table's.
func (v Version) InLake() Version {
	if len(v.LakeIDs) == 0 {
		return v
	}
	renumber := func(ids []int32) []int32 {
		renumbered := make([]int32, len(ids))
		for i, id := range ids {
			renumbered[i] = v.LakeID(id)
		}
		return renumbered
	}
	lake := Version{ID: v.ID, Schema: v.Schema, Fields: renumber(v.Fields), Nested: make(map[int32][]int32, len(v.Nested))}
	for id, children := range v.Nested {
		lake.Nested[v.LakeID(id)] = renumber(children)
	}
	return lake
}

// Renumbers reports whether a field that both versions have has another id in a lake than it had before.
func (v Version) Renumbers(before Version) bool {
	if maps.Equal(v.LakeIDs, before.LakeIDs) {
		return false
	}
	old := before.fieldsByID()
	for id := range v.fieldsByID() {
		if _, existed := old[id]; existed && v.LakeID(id) != before.LakeID(id) {
			return true
		}
	}
	return false
}
