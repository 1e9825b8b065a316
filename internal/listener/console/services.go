package console

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/format/arrow/uuidtypes"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The handlers of ingestions, captures, views and tokens pass a call on to its service. That checks the rights which the name
// does not tell, such as those on an ingestion's topic and table, and writes the audit log.

func (r *request) named() protocol.Named { return protocol.Named{Name: r.name} }

// withBody decodes the body of a call. name is its field for the name, which is always the one that was authorized.
func withBody[Body, Result any](r *request, body *Body, name *string, call func(context.Context, Body) (Result, error)) (any, error) {
	if err := r.decode(body); err != nil {
		return nil, err
	}
	*name = r.name
	return call(r.ctx, *body)
}

// withoutBody requires an empty JSON object, which no HTML form can send.
func withoutBody[Result any](r *request, call func(context.Context, protocol.Named) (Result, error)) (any, error) {
	if err := r.decode(&struct{}{}); err != nil {
		return nil, err
	}
	return call(r.ctx, r.named())
}

func withConfirmation[Result any](r *request, call func(context.Context, protocol.Named) (Result, error)) (any, error) {
	if err := r.confirmed(); err != nil {
		return nil, err
	}
	return call(r.ctx, r.named())
}

func (r *request) listIngestions() (any, error) { return r.node.Ingestions.List(r.ctx, struct{}{}) }
func (r *request) pauseIngestion() (any, error) { return withoutBody(r, r.node.Ingestions.Pause) }
func (r *request) deleteIngestion() (any, error) {
	return withConfirmation(r, r.node.Ingestions.Delete)
}
func (r *request) replayIngestion() (any, error) { return withoutBody(r, r.node.Ingestions.Replay) }
func (r *request) acceptIngestion() (any, error) { return withoutBody(r, r.node.Ingestions.Accept) }

func (r *request) getIngestion() (any, error) {
	i, err := r.node.Ingestions.Describe(r.ctx, r.named())
	mayChange, mayDelete := r.node.Ingestions.Permits(r.ctx, r.name)
	return struct {
		*protocol.Ingestion
		May object `json:"may"`
	}{i, object{"change": mayChange, "delete": mayDelete}}, err
}

func (r *request) createIngestion() (any, error) {
	var body protocol.CreateIngestion
	return withBody(r, &body, &body.Name, r.node.Ingestions.Create)
}

func (r *request) alterIngestion() (any, error) {
	var body protocol.AlterIngestion
	return withBody(r, &body, &body.Name, r.node.Ingestions.Alter)
}

func (r *request) checkIngestion() (any, error) {
	var body protocol.CreateIngestion
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	body.Name = r.name
	check, err := r.node.Ingestions.Check(r.ctx, body)
	if err != nil {
		return nil, err
	}
	answer := object{"topics": check.Topics, "warning": check.Warning}
	if check.NewTable != nil {
		answer["columns"] = uuidtypes.Columns(check.NewTable.Schema.Schema)
		answer["options"] = check.NewTable.Options
	}
	return answer, nil
}

func (r *request) resumeIngestion() (any, error) {
	var body struct {
		Skip bool `json:"skip"`
	}
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	return r.node.Ingestions.Resume(r.ctx, protocol.ResumeIngestion{Named: r.named(), Skip: body.Skip})
}

func (r *request) listCaptures() (any, error)  { return r.node.Captures.List(r.ctx, struct{}{}) }
func (r *request) getCapture() (any, error)    { return r.node.Captures.Describe(r.ctx, r.named()) }
func (r *request) pauseCapture() (any, error)  { return withoutBody(r, r.node.Captures.Pause) }
func (r *request) deleteCapture() (any, error) { return withConfirmation(r, r.node.Captures.Delete) }

func (r *request) checkCapture() (any, error) {
	var body protocol.CreateCapture
	return withBody(r, &body, &body.Name, r.node.Captures.Check)
}

func (r *request) createCapture() (any, error) {
	var body protocol.CreateCapture
	return withBody(r, &body, &body.Name, r.node.Captures.Create)
}

func (r *request) alterCapture() (any, error) {
	var body protocol.AlterCapture
	return withBody(r, &body, &body.Name, r.node.Captures.Alter)
}

func (r *request) verifyCapture() (any, error) {
	var body protocol.VerifyCapture
	return withBody(r, &body, &body.Name, r.node.Captures.Verify)
}

func (r *request) resumeCapture() (any, error) {
	var body protocol.ResumeCapture
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	if body.AcceptNewSource { // it deletes the rows that the new source lacks
		if err := r.confirmed(); err != nil {
			return nil, err
		}
	}
	body.Name = r.name
	return r.node.Captures.Resume(r.ctx, body)
}

func (r *request) listViews() (any, error)  { return r.node.Views.List(r.ctx, struct{}{}) }
func (r *request) pauseView() (any, error)  { return withoutBody(r, r.node.Views.Pause) }
func (r *request) deleteView() (any, error) { return withConfirmation(r, r.node.Views.Delete) }
func (r *request) verifyView() (any, error) { return withoutBody(r, r.node.Views.Verify) }

func (r *request) getView() (any, error) {
	v, err := r.node.Views.Describe(r.ctx, r.named())
	if err != nil {
		return nil, err
	}
	return struct {
		*protocol.View
		May object `json:"may"`
	}{v, r.viewRights(v)}, nil
}

func (r *request) listPlainViews() (any, error) {
	listed, err := r.node.Tables.Catalog.ListPlainViews(r.ctx, tableservice.ListPlainViews{})
	if err != nil {
		return nil, err
	}
	readers, err := r.node.Views.Dependents.PlainSources(r.ctx)
	return object{"views": listed.Views, "read_by": readers}, err
}

func (r *request) checkView() (any, error) {
	var body protocol.ViewSpec
	return withBody(r, &body, &body.Name, r.node.Views.Check)
}

func (r *request) createView() (any, error) {
	var body protocol.ViewSpec
	return withBody(r, &body, &body.Name, r.node.Views.Create)
}

func (r *request) alterView() (any, error) {
	var body protocol.AlterView
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	if body.AllowLoss {
		if err := r.confirmed(); err != nil {
			return nil, err
		}
	}
	body.Name = r.name
	return r.node.Views.Alter(r.ctx, body)
}

func (r *request) resumeView() (any, error) {
	if err := r.decode(&struct{}{}); err != nil {
		return nil, err
	}
	return r.node.Views.Resume(r.ctx, protocol.ResumeView{Named: r.named()})
}

func (r *request) listTokens() (any, error)  { return r.node.Tokens.List(r.ctx, struct{}{}) }
func (r *request) revokeToken() (any, error) { return withConfirmation(r, r.node.Tokens.Revoke) }

func (r *request) createToken() (any, error) {
	var body protocol.CreateToken
	return withBody(r, &body, &body.Name, r.node.Tokens.Create)
}
