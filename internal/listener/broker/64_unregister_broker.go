package broker

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # UnregisterBroker (64): version 0
//
// Forgets a node that is gone for good. The controller replaces its replicas where there is another node for them.
//
// Errors: BROKER_ID_NOT_REGISTERED; INVALID_REQUEST while the node is running; REQUEST_TIMED_OUT.
func unregisterBrokerAPI() api {
	return api{
		key: 64, name: "UnregisterBroker", min: 0, max: 0, served: 0, flexible: 0,
		shape:  shape{fixed(4)},
		access: access{cluster: auth.Alter},
		handle: decoding(kmsg.NewPtrUnregisterBrokerRequest, (*call).unregisterBroker),
	}
}

func (c *call) unregisterBroker(req *kmsg.UnregisterBrokerRequest) (answer, error) {
	const timeoutMillis = 30_000 // the request has none
	ctx, cancel := c.adminContext(timeoutMillis)
	defer cancel()
	c.audit("unregister node", fmt.Sprint(req.BrokerID), "")
	err := c.server.cluster().Unregister(ctx, req.BrokerID)
	resp := kmsg.NewPtrUnregisterBrokerResponse()
	resp.ErrorCode, resp.ErrorMessage = codeOf(err), message(err)
	return c.reply(resp), nil
}
