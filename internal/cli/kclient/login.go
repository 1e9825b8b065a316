package kclient

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// OnRefusedLogin returns an option that cancels a command, with the refusal as the cause, when a server refuses the client's
// credentials. The client would retry its records, and fetches outside a group, without reporting it.
func OnRefusedLogin(cancel context.CancelCauseFunc) kgo.Opt { return kgo.WithHooks(loginHook(cancel)) }

type loginHook context.CancelCauseFunc

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (cancel loginHook) OnBrokerConnect(_ kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	if errors.Is(err, kerr.SaslAuthenticationFailed) {
		cancel(err)
	}
}
