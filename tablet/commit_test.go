package tablet_test

import (
	"context"
	"crypto/rand"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tablet"
)

// A commit is repeated when its save fails. If one of its tablets was destroyed in between, the repeat is refused for its object ids.
func TestRowsStayInTheWALUntilTheirCommitIsSavedAlsoIfAnotherTabletIsDestroyed(t *testing.T) {
	inBucket(t, func(b bucket) {
		p := b.open()
		destroyed := p.log("destroyed", tripConfig, "Athens")
		kept := p.log("kept", tablet.Config{Schema: tablet.BytesSchema()})
		value := make([]byte, 9<<20) // enough for an object of its own
		must(rand.Read(value))
		must(kept.AppendBytes(b.Context(), tablet.AppendOptions{}, value))

		var isDestroying atomic.Bool
		var saves atomic.Int32
		mayUpload, mayDrop, maySave := make(chan struct{}), make(chan struct{}), make(chan struct{})
		uploads, keptFailing := make(chan struct{}, 2), make(chan struct{})
		until := func(c chan struct{}) faultstore.Fault { return faultstore.Fault{Hook: func(context.Context) { <-c }} }
		p.link.SetInjector(func(op faultstore.Op) faultstore.Fault {
			if op.Kind == objstore.OpPutIfAbsent && strings.Contains(op.Key, "/DEFAULT/") {
				uploads <- struct{}{}
				return until(mayUpload)
			}
			if op.Kind != objstore.OpPut || !strings.HasPrefix(op.Key, storecatalog.Prefix) || !isDestroying.Load() {
				return faultstore.Fault{}
			}
			switch saves.Add(1) {
			case 1:
				return until(mayDrop)
			case 2:
				return until(maySave)
			case 50: // after more than a minute, in which the commit is repeated
				close(keptFailing)
			}
			return faultstore.Fault{Err: objstore.ErrTransient}
		})
		for range cap(uploads) { // one commit follows the objects of both tablets
			<-uploads
		}

		isDestroying.Store(true)
		go func() { _ = destroyed.Destroy(b.Context()) }()
		synctest.Wait()
		go func() { _, _ = p.NewWriterID(b.Context()) }() // any change, so that Destroy needs a second save
		for _, step := range []chan struct{}{mayDrop, mayUpload, maySave} {
			synctest.Wait()
			close(step)
		}
		<-keptFailing
		p.kill()

		reopened := b.open().log("kept", tablet.Config{Schema: tablet.BytesSchema()})
		require.EqualValues(b, 1, reopened.Offsets().HighWatermark)
	})
}
