package tableclient

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// CheckCapture makes the checks of [Client.CreateCapture], and changes nothing.
func (c *Client) CheckCapture(ctx context.Context, body protocol.CreateCapture) (*protocol.CapturePlan, error) {
	return actionResult[protocol.CapturePlan](ctx, c, flightrpc.ActionCheckCapture, body)
}

// CreateCapture makes the server copy tables of a PostgreSQL database, and follow their changes.
func (c *Client) CreateCapture(ctx context.Context, body protocol.CreateCapture) (*protocol.Capture, error) {
	return actionResult[protocol.Capture](ctx, c, flightrpc.ActionCreateCapture, body)
}

// ListCaptures returns the captures, ordered by name.
func (c *Client) ListCaptures(ctx context.Context) ([]protocol.Capture, error) {
	var result flightrpc.Captures
	_, err := c.action(ctx, flightrpc.ActionListCaptures, struct{}{}, &result)
	return result.Captures, err
}

// DescribeCapture returns the settings and the state of a capture.
func (c *Client) DescribeCapture(ctx context.Context, name string) (*protocol.Capture, error) {
	return actionResult[protocol.Capture](ctx, c, flightrpc.ActionDescribeCapture, protocol.Named{Name: name})
}

// PauseCapture stops a capture until it is resumed. The source keeps its WAL meanwhile.
func (c *Client) PauseCapture(ctx context.Context, name string) (*protocol.Capture, error) {
	return actionResult[protocol.Capture](ctx, c, flightrpc.ActionPauseCapture, protocol.Named{Name: name})
}

// ResumeCapture continues a capture, and tries its stopped tables again.
func (c *Client) ResumeCapture(ctx context.Context, body protocol.ResumeCapture) (*protocol.Capture, error) {
	return actionResult[protocol.Capture](ctx, c, flightrpc.ActionResumeCapture, body)
}

// AlterCapture changes the settings of a capture, and tries its stopped tables again.
func (c *Client) AlterCapture(ctx context.Context, body protocol.AlterCapture) (*protocol.Capture, error) {
	return actionResult[protocol.Capture](ctx, c, flightrpc.ActionAlterCapture, body)
}

// DeleteCapture removes a capture, and from the source its slot and the publication that it has created. The tables stay.
func (c *Client) DeleteCapture(ctx context.Context, name string) (*protocol.DeletedCapture, error) {
	return actionResult[protocol.DeletedCapture](ctx, c, flightrpc.ActionDeleteCapture, protocol.Named{Name: name})
}

// AwaitCapture returns once the tables have everything that the source committed before the call. It fails if the capture is
// paused or failing, and, once the other tables are ready, if one is stopped. progress, unless nil, gets each state meanwhile.
func (c *Client) AwaitCapture(ctx context.Context, name string, progress func(*protocol.Capture)) (*protocol.Capture, error) {
	asked, err := retriedResult[protocol.Capture](ctx, c, flightrpc.ActionSyncCapture, protocol.Named{Name: name})
	if err != nil {
		return nil, err
	}
	return c.awaitRequest(ctx, asked, progress)
}

// VerifyCapture compares every row with the source while writes go on, and waits like [Client.AwaitCapture]. In the result, the
// tables that were compared have a Verification. Rows that differ are not an error.
func (c *Client) VerifyCapture(ctx context.Context, body protocol.VerifyCapture, progress func(*protocol.Capture)) (*protocol.Capture, error) {
	asked, err := retriedResult[protocol.Capture](ctx, c, flightrpc.ActionVerifyCapture, body)
	if err != nil {
		return nil, err
	}
	capture, err := c.awaitRequest(ctx, asked, progress)
	if capture != nil {
		for i, table := range capture.Captured {
			if table.Verification != nil && table.Verification.Request < asked.Requested {
				capture.Captured[i].Verification = nil
			}
		}
	}
	return capture, err
}

// awaitRequest also returns the capture if the error is about stopped tables.
func (c *Client) awaitRequest(ctx context.Context, asked *protocol.Capture, progress func(*protocol.Capture)) (*protocol.Capture, error) {
	describe := func() (*protocol.Capture, error) { return c.DescribeCapture(ctx, asked.Name) }
	isBusy := func(table protocol.CapturedTable) bool {
		v := table.Verification
		isVerifying := table.State == protocol.TableFollowing && v != nil && v.Request >= asked.Requested && !v.Done
		return isVerifying || table.State == protocol.TableCopying || table.State == protocol.TableRepairing
	}
	capture, err := flightrpc.Await(ctx, nil, describe, func(capture *protocol.Capture) (bool, error) {
		switch {
		case capture.State == protocol.CapturePaused:
			return false, fmt.Errorf("capture %s is paused", capture.Name)
		case capture.State == protocol.CaptureFailing:
			return false, fmt.Errorf("capture %s is failing: %s", capture.Name, capture.Reason)
		case progress != nil:
			progress(capture)
		}
		return capture.Synced >= asked.Requested && !slices.ContainsFunc(capture.Captured, isBusy), nil
	})
	if err != nil {
		return nil, err
	}
	for _, table := range capture.Captured {
		if table.State == protocol.TableStopped {
			err = errors.Join(err, fmt.Errorf("table %s is stopped: %s", table.Name, table.Reason))
		}
	}
	return capture, err
}
