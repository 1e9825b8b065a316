// Package mirrorapi holds the requests about mirrors, as clients and nodes send them: JSON in a tagged field of DescribeCluster, so
// that they have the login and the ACLs of the Kafka listener.
package mirrorapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/tagcall"
)

// maxRequestBytes leaves room for a large trust store.
const maxRequestBytes = 384 << 10

// Action is what a request asks for.
type Action string

// The actions of clients, and those that nodes ask of each other.
const (
	Create   Action = "create"
	Describe Action = "describe" // every mirror if there is no name
	Pause    Action = "pause"
	Resume   Action = "resume"
	Alter    Action = "alter"
	Verify   Action = "verify"
	Promote  Action = "promote" // one attempt: repeat it while Response.Waiting is set
	Delete   Action = "delete"

	NodeStatus Action = "node-status"
	NodeSeal   Action = "node-seal"
)

// Request is a request about a mirror.
type Request struct {
	Action Action `json:"action"`
	Name   string `json:"name,omitempty"`

	// Spec defines the mirror for Create. Resume takes Servers and BytesPerSecond from it, if they are set; a negative rate ends the limit.
	Spec Spec `json:"spec,omitzero"`
	// Fields name those of Spec that Alter takes.
	Fields []string `json:"fields,omitempty"`
	// Secrets go with Create, and replace the stored ones with Resume and Alter.
	Secrets *Secrets `json:"secrets,omitempty"`

	// Topics are those to promote or verify; none is all of them.
	Topics []string `json:"topics,omitempty"`
	Force  bool     `json:"force,omitempty"`

	// KnownDigest goes with ExportUsers.
	KnownDigest string `json:"known_digest,omitempty"`

	// Index is the entry of the metadata log that a node applies before it answers.
	Index uint64 `json:"index,omitempty"`
}

// Spec says what a mirror copies. It holds no secrets.
type Spec struct {
	Servers []string `json:"servers,omitempty"`
	// Topics, Exclude and Groups are RE2 expressions that match whole names. Empty ones match nothing.
	Topics  string `json:"topics,omitempty"`
	Exclude string `json:"exclude,omitempty"`
	Groups  string `json:"groups,omitempty"`
	ACLs    bool   `json:"acls,omitempty"`
	// Users copies SCRAM credentials, which only Tidemark gives out.
	Users  bool `json:"users,omitempty"`
	Quotas bool `json:"quotas,omitempty"`
	// Registry is the URL of the source's schema registry, without a login.
	Registry string `json:"registry,omitempty"`
	// BytesPerSecond limits the whole mirror; 0 is no limit.
	BytesPerSecond int64 `json:"bytes_per_second,omitempty"`
}

// The fields of a [Spec], for [Request.Fields].
const (
	FieldServers  = "servers"
	FieldTopics   = "topics"
	FieldExclude  = "exclude"
	FieldGroups   = "groups"
	FieldACLs     = "acls"
	FieldUsers    = "users"
	FieldQuotas   = "quotas"
	FieldRegistry = "registry"
	FieldRate     = "bytes_per_second"
)

// With returns the spec with the named fields of another. It fails for a name that it does not know.
func (s Spec) With(other Spec, fields []string) (Spec, error) {
	for _, field := range fields {
		switch field {
		case FieldServers:
			s.Servers = other.Servers
		case FieldTopics:
			s.Topics = other.Topics
		case FieldExclude:
			s.Exclude = other.Exclude
		case FieldGroups:
			s.Groups = other.Groups
		case FieldACLs:
			s.ACLs = other.ACLs
		case FieldUsers:
			s.Users = other.Users
		case FieldQuotas:
			s.Quotas = other.Quotas
		case FieldRegistry:
			s.Registry = other.Registry
		case FieldRate:
			s.BytesPerSecond = other.BytesPerSecond
		default:
			return Spec{}, fmt.Errorf("a mirror has no field %q", field)
		}
	}
	return s, nil
}

// ReadsOnly reports whether Describe on the cluster is enough for the request. The others need Alter.
func (r *Request) ReadsOnly() bool {
	return r.Action == Describe || r.Action == Verify || r.Action == NodeStatus || r.Action == CountTables
}

// Summary describes the request for the audit log, without secrets.
func (r *Request) Summary() string {
	switch r.Action {
	case Create:
		return fmt.Sprintf("topics %q", r.Spec.Topics)
	case Alter:
		return fmt.Sprintf("fields %q", strings.Join(r.Fields, ","))
	case Promote:
		return fmt.Sprintf("topics %q force=%t", strings.Join(r.Topics, ","), r.Force)
	}
	return ""
}

// DecodeRequest refuses fields that this release does not know, so that no option is ignored.
func DecodeRequest(data []byte) (*Request, error) {
	if len(data) > maxRequestBytes {
		return nil, fmt.Errorf("a request about a mirror has at most %d bytes", maxRequestBytes)
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	req := &Request{}
	if err := decoder.Decode(req); err != nil {
		return nil, fmt.Errorf("invalid request about a mirror: %w", err)
	}
	return req, nil
}

// Response is the answer to a [Request].
type Response struct {
	Error   string   `json:"error,omitempty"`
	Mirrors []Mirror `json:"mirrors,omitempty"`
	// Waiting says why Promote has not finished.
	Waiting string `json:"waiting,omitempty"`
	// Promoted are the topics that Promote made writable.
	Promoted []string `json:"promoted,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
	// Differences are what Verify found. None means that both sides agree.
	Differences []string `json:"differences,omitempty"`
	// Node answers NodeStatus and NodeSeal.
	Node *NodeReport `json:"node,omitempty"`
	// Users answers ExportUsers, and Tables CountTables.
	Users  *Users `json:"users,omitempty"`
	Tables int    `json:"tables,omitempty"`
}

// ErrNoMirrors says that a server ignored a request, as Apache Kafka does.
var ErrNoMirrors = errors.New("this server has no mirrors: they need Tidemark 0.3.0 or later")

// Call sends a request to a server and returns its answer, or the error that it holds.
func Call(ctx context.Context, server kmsg.Requestor, req *Request) (*Response, error) {
	var resp *Response
	err := tagcall.CallJSON(ctx, server, kafkaext.MirrorTag, req, &resp)
	switch {
	case err != nil:
		return nil, err
	case resp == nil:
		return nil, ErrNoMirrors
	case resp.Error != "":
		return nil, errors.New(resp.Error)
	}
	return resp, nil
}
