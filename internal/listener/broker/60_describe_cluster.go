package broker

import (
	"encoding/json"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # DescribeCluster (60): versions 0-2
//
// Returns the cluster's id and its nodes, with the addresses of the listener that the request came in on. Any
// node accepts admin requests.
//
//	v1  endpoint type: 1 brokers, 2 controllers; here are brokers
//	v2  fenced brokers, if asked; none is
//
// Errors: MISMATCHED_ENDPOINT_TYPE for controllers, UNSUPPORTED_ENDPOINT_TYPE for any other type.
func describeClusterAPI() api {
	return api{
		key: 60, name: "DescribeCluster", min: 0, max: 2, served: 0, flexible: 0,
		shape:  shape{fixed(1), fixed(1).since(1), fixed(1).since(2)}, // operations, endpoint type, fenced ones
		access: access{anyPrincipal: true},
		handle: decoding(kmsg.NewPtrDescribeClusterRequest, (*call).describeCluster),
	}
}

// Types of endpoints.
const (
	endpointBrokers     int8 = 1
	endpointControllers int8 = 2
)

func (c *call) describeCluster(req *kmsg.DescribeClusterRequest) (answer, error) {
	resp := kmsg.NewPtrDescribeClusterResponse()
	resp.EndpointType = endpointBrokers
	resp.ControllerID = -1
	resp.ClusterAuthorizedOperations = operationsNotAsked
	if err := c.checkEndpoint(req); err != nil {
		resp.ErrorCode, resp.ErrorMessage = err.code, &err.text
		return c.reply(resp), nil
	}
	b := c.server.backend
	resp.ClusterID, resp.ControllerID = b.ClusterID(), c.server.cluster().ControllerID()
	if req.UnknownTags.Len() > 0 && c.allowed(auth.Describe, auth.Cluster()) {
		req.UnknownTags.Each(func(tag uint32, value []byte) {
			if answer := c.server.cluster().Extend(c.conn.ctx, tag, value); answer != nil {
				resp.UnknownTags.Set(tag, answer)
			}
		})
	}
	req.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag == kafkaext.ListenersTag {
			listeners := c.server.options.Listeners
			listeners.Kafka = c.conn.info.Via.Local.String()
			encoded, _ := json.Marshal(listeners) // plain data
			resp.UnknownTags.Set(tag, encoded)
		}
		if tag == kafkaext.MirrorTag && c.server.options.Mirrors != nil {
			resp.UnknownTags.Set(tag, c.mirrorRequest(value))
		}
		if tag == kafkaext.MoveTag && c.server.options.Moves != nil {
			resp.UnknownTags.Set(tag, c.moveRequest(value))
		}
		if tag == kafkaext.JobsTag && c.server.options.Jobs != nil {
			resp.UnknownTags.Set(tag, c.jobRequest(value))
		}
		if tag == kafkaext.RelayTag && c.server.options.Relay != nil && c.allowed(auth.ClusterAction, auth.Cluster()) {
			resp.UnknownTags.Set(tag, c.server.options.Relay.Answer(c.conn.reading, value))
		}
		if tag == kafkaext.TrafficTag && c.server.options.ZoneTraffic != nil && c.allowed(auth.Describe, auth.Cluster()) {
			resp.UnknownTags.Set(tag, c.zoneTraffic())
		}
		if tag == kafkaext.SlowConsumersTag && c.server.options.SlowConsumers != nil && c.allowed(auth.Describe, auth.Group(string(value))) {
			encoded, _ := json.Marshal(c.server.options.SlowConsumers(string(value))) // plain data
			resp.UnknownTags.Set(tag, encoded)
		}
		if tag == kafkaext.SlowProducersTag && c.server.options.SlowProducers != nil && c.allowed(auth.Read, auth.Topic(string(value))) {
			encoded, _ := json.Marshal(c.server.options.SlowProducers(string(value))) // plain data
			resp.UnknownTags.Set(tag, encoded)
		}
	})
	for _, n := range b.Nodes(c.conn.info.Via) {
		node := kmsg.DescribeClusterResponseBroker{NodeID: n.ID, Host: n.Host, Port: n.Port}
		if n.Rack != "" {
			node.Rack = &n.Rack
		}
		resp.Brokers = append(resp.Brokers, node)
	}
	if req.IncludeClusterAuthorizedOperations {
		resp.ClusterAuthorizedOperations = c.operations(auth.Cluster())
	}
	return c.reply(resp), nil
}

func (c *call) checkEndpoint(req *kmsg.DescribeClusterRequest) *codedError {
	switch {
	case c.version < 1 || req.EndpointType == endpointBrokers:
		return nil
	case req.EndpointType == endpointControllers:
		return &codedError{codeMismatchedEndpointType,
			"The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER"}
	}
	return &codedError{codeUnsupportedEndpointType, fmt.Sprintf("Unsupported endpoint type %d", req.EndpointType)}
}
