package console

import (
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The service writes the audit log.

func (r *request) listCaptures() (any, error) { return r.node.Captures.List(r.ctx, struct{}{}) }

func (r *request) getCapture() (any, error) {
	return r.node.Captures.Describe(r.ctx, protocol.Named{Name: r.name})
}

func (r *request) checkCapture() (any, error) {
	var body protocol.CreateCapture
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	body.Name = r.name
	return r.node.Captures.Check(r.ctx, body)
}

func (r *request) createCapture() (any, error) {
	var body protocol.CreateCapture
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	body.Name = r.name
	return r.node.Captures.Create(r.ctx, body)
}

func (r *request) alterCapture() (any, error) {
	var body protocol.AlterCapture
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	body.Name = r.name
	return r.node.Captures.Alter(r.ctx, body)
}

func (r *request) verifyCapture() (any, error) {
	var body protocol.VerifyCapture
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	body.Name = r.name
	return r.node.Captures.Verify(r.ctx, body)
}

func (r *request) pauseCapture() (any, error) {
	if err := r.decode(&struct{}{}); err != nil {
		return nil, err
	}
	return r.node.Captures.Pause(r.ctx, protocol.Named{Name: r.name})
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

func (r *request) deleteCapture() (any, error) {
	if err := r.confirmed(); err != nil {
		return nil, err
	}
	return r.node.Captures.Delete(r.ctx, protocol.Named{Name: r.name})
}
