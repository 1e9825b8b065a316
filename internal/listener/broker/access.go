package broker

import (
	"errors"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// access declares the authorization of an API. Authorization comes before existence and validity, so that a denied client
// learns nothing. An API that declares none is refused to every client that ACLs apply to.
type access struct {
	// beforeLogin admits clients that have not authenticated yet; anyPrincipal admits all that have.
	beforeLogin, anyPrincipal bool

	// Operations that the whole request needs. decoding checks them, in this order, and answers a denial itself.
	cluster         auth.Operation
	transactionalID auth.Operation // on the field TransactionalID, unless it is null
	group           auth.Operation // on the field Group or GroupID

	topics    auth.Operation // on each topic; checked by call.findTopic
	eachGroup auth.Operation // on each group of a list; checked by call.askFor

	// inHandler says that the handler calls call.authorize or call.allowed, because its rule fits none of the above.
	inHandler bool
}

// authorize returns an *auth.DeniedError, and logs the denial, unless the client may do something.
func (c *call) authorize(op auth.Operation, r auth.Resource) error { return c.session.Authorize(op, r) }

// allowed is authorize for filtering lists: it logs nothing.
func (c *call) allowed(op auth.Operation, r auth.Resource) bool { return c.session.Allowed(op, r) }

// operations returns the bit field of operations that the client may apply to a resource.
func (c *call) operations(r auth.Resource) int32 {
	if r.Type == auth.ClusterResource && !c.allowed(auth.Describe, r) {
		return 0
	}
	return c.session.Operations(r)
}

// findTopic authorizes the operation that the API declares for topics, and looks the topic up.
func (c *call) findTopic(topics backend.Topics, ref topicRef) (*backend.Topic, error) {
	return ref.findFor(c.session, c.api.access.topics, topics)
}

// sessionUnless returns the session to check topics with: none, if the client may apply op to the whole cluster.
func (c *call) sessionUnless(op auth.Operation) *auth.Session {
	if c.allowed(op, auth.Cluster()) {
		return nil
	}
	return c.session
}

// errTopicDenied does not reveal the name of a topic that was asked for by id.
var errTopicDenied = &codedError{codeTopicAuthorizationFailed, "Topic authorization failed."}

// findFor is find after authorization. A name is denied whether or not it exists.
func (r topicRef) findFor(s *auth.Session, op auth.Operation, topics backend.Topics) (*backend.Topic, error) {
	t, err := r.find(topics)
	switch {
	case !r.byID:
		if denied := s.Authorize(op, auth.Topic(r.name)); denied != nil {
			return nil, denied
		}
	case err == nil && s.Authorize(op, auth.Topic(t.Name)) != nil:
		return nil, errTopicDenied
	}
	return t, err
}

// askFor is ask after authorizing the operation that the API declares for each group.
func (c *call) askFor(group string, req coordinator.Request) asked {
	if err := c.authorize(c.api.access.eachGroup, auth.Group(group)); err != nil {
		return asked{req, refusedCall{coordinator.Refuse(req, err)}}
	}
	return c.ask(req)
}

// authorizeConfigs authorizes an operation on the settings of a resource.
func (c *call) authorizeConfigs(op auth.Operation, resource int8, name string) error {
	switch resource {
	case resourceTopic:
		return c.authorize(op, auth.Topic(name))
	case resourceGroup:
		return c.authorize(op, auth.Group(name))
	}
	return c.authorize(op, auth.Cluster())
}

// authorizeRequest checks what the API declares for the whole request.
func (c *call) authorizeRequest(req kmsg.Request) (err error) {
	if c.session.Unrestricted() {
		return nil
	}
	a := c.api.access
	if a == (access{}) {
		return &codedError{codeClusterAuthorizationFailed, c.api.name + " is for super users only."}
	}
	if a.cluster != 0 {
		err = c.authorize(a.cluster, auth.Cluster())
	}
	if err == nil && a.transactionalID != 0 {
		if id := reflect.Indirect(requestField(req, "TransactionalID")); id.IsValid() {
			err = c.authorize(a.transactionalID, auth.TransactionalID(id.String()))
		}
	}
	if err == nil && a.group != 0 {
		name := ""
		if group := reflect.Indirect(requestField(req, "Group", "GroupID")); group.IsValid() {
			name = group.String()
		}
		err = c.authorize(a.group, auth.Group(name))
	}
	return err
}

// requestField returns the first of the named fields that a request has. A wrong declaration panics rather than admits.
func requestField(req kmsg.Request, names ...string) reflect.Value {
	for _, name := range names {
		if f := reflect.ValueOf(req).Elem().FieldByName(name); f.IsValid() {
			return f
		}
	}
	panic(kmsg.NameForKey(req.Key()) + " has no field " + names[0])
}

// deniedCode returns the code of an authorization failure, or codeNone for another error.
func deniedCode(err error) int16 {
	denied, ok := errors.AsType[*auth.DeniedError](err)
	if !ok {
		return codeNone
	}
	switch denied.Resource.Type {
	case auth.TopicResource:
		return codeTopicAuthorizationFailed
	case auth.GroupResource:
		return codeGroupAuthorizationFailed
	case auth.TransactionalIDResource:
		return codeTransactionalIDAuthorization
	}
	return codeClusterAuthorizationFailed
}
