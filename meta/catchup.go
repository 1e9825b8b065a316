package meta

import "context"

// CatchUp returns when [Log.View] reflects every command that any node committed before the call.
func (l *Log) CatchUp(ctx context.Context) error {
	head, err := l.backend.Head(ctx)
	if err == nil {
		_, err = l.WaitApplied(ctx, head)
	}
	return err
}
