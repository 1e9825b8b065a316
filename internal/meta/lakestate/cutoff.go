package lakestate

import (
	"context"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/meta"
)

const keepPrefix = "lake/keep/"

func keepKey(id meta.TableID) string { return fmt.Sprint(keepPrefix, id) }

// KeepCutOff returns the commands for a recovery whose logs may lack rows. They make each lake keep the files of the versions that
// were committed after the recovered state, which may be the only copy of those rows.
func KeepCutOff(view *meta.State) (commands []meta.Command) {
	for id := range Tables(view) {
		commands = append(commands, meta.PutKv{Key: keepKey(id), Value: []byte("1")})
	}
	return commands
}

// KeepsCutOff reports whether [KeepCutOff] holds for a table.
func KeepsCutOff(view *meta.State, id meta.TableID) bool {
	_, exists := view.Get(keepKey(id))
	return exists
}

// ReleaseCutOff ends [KeepCutOff] for a table.
func ReleaseCutOff(ctx context.Context, log *meta.Log, id meta.TableID) error {
	if !KeepsCutOff(log.View(), id) {
		return nil
	}
	_, err := log.Do(ctx, meta.DeleteKv{Key: keepKey(id)})
	return err
}
