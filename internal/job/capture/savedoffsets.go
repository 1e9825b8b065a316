package capture

import (
	"bytes"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
)

// tablesOfPage is how many consecutive table ids share a key for their offsets. A save writes only the pages that have changed. They
// must all fit into one command, which a key for each table would make too long.
const tablesOfPage = 32

// offsetsKey has the offsets of all tables before level 9. From then on, the pages are below it.
func offsetsKey(name string) string { return "capture-offsets/" + name }

// offsetKeys returns the keys that have a capture's offsets.
func offsetKeys(view *meta.State, name string) (keys []string) {
	if _, exists := view.Get(offsetsKey(name)); exists {
		keys = append(keys, offsetsKey(name))
	}
	for key := range view.List(offsetsKey(name) + "/") {
		keys = append(keys, key)
	}
	return keys
}

func loadOffsets(view *meta.State, name string) (offsets commitOffsets, _ error) {
	for _, key := range offsetKeys(view, name) {
		if _, err := jobrecord.Read(view, key, &offsets); err != nil { // which adds to the map
			return nil, err
		}
	}
	return offsets, nil
}

// saveOffsets adds to a command what differs from the saved offsets.
func saveOffsets(view *meta.State, name string, offsets commitOffsets, command *meta.ChangeTables) {
	pages := map[string]commitOffsets{}
	for id, ends := range offsets {
		key := fmt.Sprintf("%s/%d", offsetsKey(name), id/tablesOfPage)
		if pages[key] == nil {
			pages[key] = commitOffsets{}
		}
		pages[key][id] = ends
	}
	for _, key := range offsetKeys(view, name) {
		if pages[key] == nil {
			command.Delete = append(command.Delete, meta.DeleteKv{Key: key})
		}
	}
	for key, page := range pages {
		saved, _ := view.Get(key)
		if put := jobrecord.Put(key, page); !bytes.Equal(put.Value, saved.Value) {
			command.Put = append(command.Put, put)
		}
	}
}
