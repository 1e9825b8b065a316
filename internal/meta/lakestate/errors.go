package lakestate

import (
	"context"
	"fmt"
	"strings"

	"github.com/tidemark-io/tidemark/internal/meta"
)

const (
	errorPrefix   = "lake/errors/"
	maxErrorBytes = 1000
)

// SourceCatalog is the source of the errors of publishing to an external catalog.
const SourceCatalog = "catalog"

func errorsOf(id meta.TableID) string { return fmt.Sprintf("%s%d/", errorPrefix, id) }

// SetError records why some work on a table fails, or with a nil cause that it has succeeded. It proposes nothing if the text
// is recorded already.
func SetError(ctx context.Context, log *meta.Log, id meta.TableID, source string, cause error) (err error) {
	key := errorsOf(id) + source
	recorded, exists := log.View().Get(key)
	if cause == nil {
		if exists {
			_, err = log.Do(ctx, meta.DeleteKv{Key: key})
		}
		return err
	}
	text := cause.Error()
	text = strings.ToValidUTF8(text[:min(len(text), maxErrorBytes)], "")
	if text != string(recorded.Value) {
		_, err = log.Do(ctx, meta.PutKv{Key: key, Value: []byte(text)})
	}
	return err
}

// Error returns what [SetError] has recorded, or "".
func Error(view *meta.State, id meta.TableID, source string) string {
	recorded, _ := view.Get(errorsOf(id) + source)
	return string(recorded.Value)
}
