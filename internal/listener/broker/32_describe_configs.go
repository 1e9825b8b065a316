package broker

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # DescribeConfigs (32): versions 1-4
//
// Returns settings of topics and of this node, all or the named ones: the value, its source, and its other possible
// sources. A name that does not exist is left out. A value that is Kafka's default counts as not set, so tools do not
// print it. A node's settings are read-only if they cannot be changed while it runs. Loggers and client metrics
// subscriptions have no settings here.
//
//	type  resource        name
//	   2  topic           its name
//	   4  broker          this node's id; empty: only what was set for all nodes while they ran
//	   8  broker logger   this node's id
//	  16  client metrics  any but empty
//	  32  group           any but empty
//
//	v1  sources and synonyms
//	v3  types, documentation
//	v4  flexible
//
// Errors of a resource: UNKNOWN_TOPIC_OR_PARTITION; INVALID_TOPIC_EXCEPTION; INVALID_REQUEST for another node, an empty name
// and an unknown type.
func describeConfigsAPI() api {
	return api{
		key: 32, name: "DescribeConfigs", min: 1, max: 4, served: 1, flexible: 4,
		shape: shape{
			list(6<<10, fixed(1), text(), listOf(textCost, text())), // type, name, settings
			fixed(1), fixed(1).since(3), // synonyms, documentation
		},
		access: access{inHandler: true},
		handle: decoding(kmsg.NewPtrDescribeConfigsRequest, (*call).describeConfigs),
	}
}

// describeConfigs encodes one resource at a time, since a topic's settings take ten times as much memory before they are encoded.
func (c *call) describeConfigs(req *kmsg.DescribeConfigsRequest) (answer, error) {
	topics := c.server.backend.Topics()
	resp := kmsg.NewPtrDescribeConfigsResponse()
	resp.SetVersion(c.version)
	c.throttle.stamp(resp)
	// A response is the throttle time, the length of the list, the resources and, if it is flexible, an empty set of tags.
	const throttleBytes = 4
	frame := frameStart(c.server.buffers.take(0), c.correlation, c.api.taggedResponseHeader(c.version))
	frame = kbin.AppendInt32(frame, resp.ThrottleMillis)
	var lengthBytes int // of a list of one
	var tags []byte
	if resp.IsFlexible() {
		frame = kbin.AppendCompactArrayLen(frame, len(req.Resources))
		lengthBytes, tags = 1, []byte{0}
	} else {
		frame = kbin.AppendArrayLen(frame, len(req.Resources))
		lengthBytes = 4
	}
	var single []byte
	for _, asked := range req.Resources {
		resp.Resources = append(resp.Resources[:0], c.describedResource(topics, req, asked))
		c.details.answers(resp)
		single = resp.AppendTo(single[:0])
		frame = append(frame, single[throttleBytes+lengthBytes:len(single)-len(tags)]...)
	}
	return &frameAnswer{frameEnd(append(frame, tags...), 0)}, nil
}

func (c *call) describedResource(
	topics backend.Topics, req *kmsg.DescribeConfigsRequest, asked kmsg.DescribeConfigsRequestResource,
) kmsg.DescribeConfigsResponseResource {
	r := kmsg.DescribeConfigsResponseResource{ResourceType: asked.ResourceType, ResourceName: asked.ResourceName}
	entries, err := c.describeResource(topics, asked)
	if err != nil {
		r.ErrorCode, r.ErrorMessage = codeByTopic(err, false), message(err)
		return r
	}
	r.ErrorMessage = kmsg.StringPtr("") // as Kafka does; some clients take null for an error without a text
	for _, e := range entries {
		if len(asked.ConfigNames) == 0 || slices.Contains(asked.ConfigNames, e.name) {
			r.Configs = append(r.Configs, e.described(req))
		}
	}
	return r
}

// describeResource returns the settings of one resource.
func (c *call) describeResource(topics backend.Topics, asked kmsg.DescribeConfigsRequestResource) ([]configEntry, error) {
	name := asked.ResourceName
	if err := c.authorizeConfigs(auth.DescribeConfigs, int8(asked.ResourceType), name); err != nil {
		return nil, err
	}
	switch int8(asked.ResourceType) {
	case resourceTopic:
		if err := checkTopicName(name); err != nil {
			return nil, err
		}
		t, err := topicRef{name: name}.find(topics)
		if err != nil {
			return nil, err
		}
		return c.topicEntries(t)
	case resourceBroker:
		if name == "" {
			return overrideEntries(c.server.backend.NodeConfigs()), nil
		}
		if err := c.checkBrokerName(name); err != nil {
			return nil, err
		}
		return c.brokerEntries(), nil
	case resourceBrokerLogger:
		return nil, c.checkBrokerName(name)
	case resourceClientMetrics, resourceGroup:
		if name == "" {
			return nil, &codedError{codeInvalidRequest, "The name must not be empty."}
		}
		if int8(asked.ResourceType) == resourceGroup && c.server.options.GroupConfigs != nil {
			return c.groupEntries(name)
		}
		return nil, nil
	}
	return nil, &codedError{codeInvalidRequest, "Unknown resource type."}
}

// described converts a setting to the protocol's form.
func (e *configEntry) described(req *kmsg.DescribeConfigsRequest) kmsg.DescribeConfigsResponseResourceConfig {
	d := kmsg.NewDescribeConfigsResponseResourceConfig()
	d.Name, d.Value, d.ReadOnly, d.IsSensitive = e.name, e.value, e.readOnly, e.secret
	d.Source, d.ConfigType = kmsg.ConfigSource(e.source), kmsg.ConfigType(e.kind)
	if e.secret {
		d.Value = nil
	}
	if req.IncludeDocumentation {
		d.Documentation = &e.doc
	}
	if !req.IncludeSynonyms {
		return d
	}
	for _, s := range e.synonyms {
		synonym := kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{Name: s.name, Source: kmsg.ConfigSource(s.source)}
		if !e.secret {
			synonym.Value = &s.value
		}
		d.ConfigSynonyms = append(d.ConfigSynonyms, synonym)
	}
	return d
}
