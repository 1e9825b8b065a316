package console

import (
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The service checks the rights, and writes the audit log.

func (r *request) listViews() (any, error) { return r.node.Views.List(r.ctx, struct{}{}) }

func (r *request) getView() (any, error) {
	return r.node.Views.Describe(r.ctx, protocol.Named{Name: r.name})
}

func (r *request) checkView() (any, error) {
	var body protocol.ViewSpec
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	body.Name = r.name
	return r.node.Views.Check(r.ctx, body)
}

func (r *request) createView() (any, error) {
	var body protocol.ViewSpec
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	body.Name = r.name
	return r.node.Views.Create(r.ctx, body)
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

func (r *request) verifyView() (any, error) {
	if err := r.decode(&struct{}{}); err != nil {
		return nil, err
	}
	return r.node.Views.Verify(r.ctx, protocol.Named{Name: r.name})
}

func (r *request) pauseView() (any, error) {
	if err := r.decode(&struct{}{}); err != nil {
		return nil, err
	}
	return r.node.Views.Pause(r.ctx, protocol.Named{Name: r.name})
}

func (r *request) resumeView() (any, error) {
	if err := r.decode(&struct{}{}); err != nil {
		return nil, err
	}
	return r.node.Views.Resume(r.ctx, protocol.ResumeView{Named: protocol.Named{Name: r.name}})
}

func (r *request) deleteView() (any, error) {
	if err := r.confirmed(); err != nil {
		return nil, err
	}
	return r.node.Views.Delete(r.ctx, protocol.Named{Name: r.name})
}
