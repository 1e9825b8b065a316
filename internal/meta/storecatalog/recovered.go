package storecatalog

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/objstore"
)

// An attachment is state that lives outside the metadata log, such as committed offsets. A recovery copies each into the
// metadata, in pieces under catalog/recovered/NAME/PIECE, so that its owner gets it back without access to the store.
const recoveredPrefix = "catalog/recovered/"

// WithAttachments returns a state with the attachments of a cluster, for [Recovered]. Corrupt ones are left out and reported
// in damage. No node may be saving.
func WithAttachments(ctx context.Context, store objstore.Store, cluster string, s *meta.State) (_ *meta.State, damage, err error) {
	bundles, err := listBundles(ctx, store, cluster)
	if err != nil {
		return nil, nil, err
	}
	newest := map[string][]byte{}
	for _, b := range slices.Backward(bundles) {
		values, err := b.read(ctx, store, cluster)
		if errors.Is(err, ErrCorrupt) {
			damage = errors.Join(damage, err)
			continue
		}
		if err != nil {
			return nil, nil, err
		}
		maps.Copy(newest, values)
	}
	var commands []meta.Command
	for _, name := range slices.Sorted(maps.Keys(newest)) {
		commands = append(commands, Forget(s, name)...)
		for i, piece := range slices.Collect(slices.Chunk(newest[name], meta.MaxValueBytes)) {
			commands = append(commands, meta.PutKv{Key: fmt.Sprintf("%s%s/%06d", recoveredPrefix, name, i), Value: piece})
		}
	}
	s, err = Apply(s, commands...)
	return s, damage, err
}

// Recovered returns an attachment that a recovery brought back, or nil. Its owner calls [Forget] once it has taken it over.
func Recovered(s *meta.State, name string) (value []byte) {
	if _, ok := s.Get(fmt.Sprintf("%s%s/%06d", recoveredPrefix, name, 0)); !ok {
		return nil // later pieces are left of an interrupted Forget
	}
	for _, piece := range s.List(recoveredPrefix + name + "/") {
		value = append(value, piece.Value...)
	}
	return value
}

// Forget returns the commands that remove a recovered attachment from the metadata.
func Forget(s *meta.State, name string) (commands []meta.Command) {
	for key := range s.List(recoveredPrefix + name + "/") {
		commands = append(commands, meta.DeleteKv{Key: key})
	}
	return commands
}
