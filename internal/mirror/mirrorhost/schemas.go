package mirrorhost

import "context"

func (w *worker) syncSchemas(context.Context) error { return nil }
