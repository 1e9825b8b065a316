package tableservice

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/base/auditlog"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// audit logs an authorized action that can lose data, before it is carried out: a client that hangs up, or a timeout, hides the
// outcome but does not stop the action. What another node forwards was logged where it began.
func (s *Service) audit(ctx context.Context, action, name, detail string) {
	session := auth.Initiator(ctx)
	if s.o.Log == nil || session.IsNode() {
		return
	}
	log := s.o.Log
	if session != nil {
		log = log.With("client", session.Host)
	}
	auditlog.Write(log, "admin action", "action", action, "name", name, "detail", detail, "user", session.UserName())
}

// describeAlteration returns the JSON document of an alteration, with the names of columns in place of encoded schemas.
func describeAlteration(a protocol.Alteration) string {
	var columns string
	if a.Add.Schema != nil {
		columns += fmt.Sprintf(" add %q", arrowcast.Names(a.Add.Schema))
	}
	if a.Widen.Schema != nil {
		columns += fmt.Sprintf(" widen %q", arrowcast.Names(a.Widen.Schema))
	}
	a.Add, a.Widen = protocol.Schema{}, protocol.Schema{}
	document, _ := json.Marshal(a) // it was decoded from JSON
	return string(document) + columns
}
