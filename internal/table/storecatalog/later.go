package storecatalog

import "context"

type saveLaterKey struct{}

// SaveTrimsLater returns a context whose trims do not wait for a save of their own. It is for trims that no client is told of and
// that are repeated after a recovery, such as those of retention. They share the next periodic save, and nothing is deleted before it.
func SaveTrimsLater(ctx context.Context) context.Context {
	return context.WithValue(ctx, saveLaterKey{}, true)
}

// SavesTrimsLater reports whether ctx comes from [SaveTrimsLater].
func SavesTrimsLater(ctx context.Context) bool { return ctx.Value(saveLaterKey{}) != nil }
