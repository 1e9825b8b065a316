package logtablet

import (
	"cmp"
	"context"
)

// ReadClosed is [Open] for a log that no node has open, and that is only to be read: it changes neither the metadata nor the object
// store. The tablet shows the log as it is at the call. It must not be appended to, trimmed, snapshotted or closed.
func ReadClosed(ctx context.Context, o Options) (*Tablet, error) {
	s, err := o.Engine.ReadClosed(o.Stream)
	if err != nil {
		return nil, translate(err)
	}
	o.LeaderEpoch = max(o.LeaderEpoch, int32(s.Epoch()))
	o.WriterTTL = cmp.Or(o.WriterTTL, DefaultWriterTTL)
	t := newTablet(o, s)
	if err := t.recover(ctx); err != nil {
		return nil, err
	}
	return t, nil
}
