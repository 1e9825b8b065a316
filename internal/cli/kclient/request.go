package kclient

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Request connects, sends one request and returns its response, which is of type R.
func Request[R kmsg.Response](ctx context.Context, f *Flags, req kmsg.Request) (resp R, err error) {
	client, err := f.Connect(ctx)
	if err != nil {
		return resp, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	answer, err := client.Request(ctx, req)
	resp, _ = answer.(R)
	return resp, err
}

// CodeError returns the error of a code, in the server's own words if it sent any, or nil.
func CodeError(code int16, message *string) error {
	if code != 0 && message != nil && *message != "" {
		return errors.New(*message)
	}
	return kerr.ErrorForCode(code)
}
