package meta

import "context"

// CatchUp returns when [Log.View] reflects every command that any node committed before the call.
func (l *Log) CatchUp(ctx context.Context) error {
	head, err := l.backend.Head(ctx)
	if err != nil || head == l.View().index {
		return err
	}
	// The backend's notification may come late. A head that went back is noticed by the applier too, which stops the log.
	select {
	case l.behind <- struct{}{}:
	default:
	}
	_, err = l.WaitApplied(ctx, head)
	return err
}
