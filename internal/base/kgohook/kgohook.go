// Package kgohook makes the connections of franz-go notice lost packets. It is apart from package network, whose users need not link franz-go.
package kgohook

import (
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/base/network"
)

// DetectSilence applies [network.DetectSilence] to the connections that a client dials itself. Without it, each connection to a
// vanished machine costs one request its whole timeout, which is a minute for joining a group.
func DetectSilence() kgo.Opt { return kgo.WithHooks(silenceHook{}) }

type silenceHook struct{}

var _ kgo.HookBrokerConnect = silenceHook{}

func (silenceHook) OnBrokerConnect(_ kgo.BrokerMetadata, _ time.Duration, conn net.Conn, err error) {
	if err == nil {
		network.DetectSilence(conn, network.SilenceTimeout)
	}
}
