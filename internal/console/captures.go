package console

func (r *request) listCaptures() (any, error) { return r.node.Captures.List(r.ctx, struct{}{}) }
