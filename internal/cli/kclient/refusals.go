package kclient

import (
	"context"
	"net"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/base/kgorefusal"
)

// WatchRefusals returns the options of a client whose refusals are kept.
func (f *Flags) WatchRefusals() (*kgorefusal.Refusals, []kgo.Opt, error) {
	settings, err := f.auth.Settings()
	if err != nil {
		return nil, nil, err
	}
	refusals := new(kgorefusal.Refusals)
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		conn, err := settings.Dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return refusals.Watch(conn), nil
	}
	return refusals, []kgo.Opt{kgo.DialTLSConfig(nil), kgo.Dialer(dial)}, nil // the client takes only one of the two
}
