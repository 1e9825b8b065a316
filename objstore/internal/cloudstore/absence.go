package cloudstore

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/tidemark-io/tidemark/objstore"
)

// confirmed replaces the error of a call that looks for an object, if that is a refusal without the store's code. S3's answer to HEAD
// has no body, and Google's library drops that of a read. So these look like the answers of a gateway whose store is away. confirmed
// asks again, by a request whose errors have a code.
func (s *Store) confirmed(ctx context.Context, op objstore.Op, key string, err error) error {
	status, code := answer(err)
	isBare := code == "" && (status == http.StatusNotFound || status == http.StatusForbidden || status == http.StatusBadRequest)
	isS3 := s.bucket.As(new(*s3.Client))
	isRead := op == objstore.OpGet || op == objstore.OpReadRange
	if !isBare || (isS3 && isRead) || isOfCredentials(err) {
		return err
	}
	call := s.timeout.attempt(ctx, 0)
	defer call.end()
	var second error
	if isS3 {
		second = s.openFirstByte(call, key)
	} else {
		_, second = s.bucket.Attributes(call, key)
	}
	if second == nil || errors.Is(classOf(objstore.OpReadRange, second), objstore.ErrInvalid) { // the latter is an empty object
		return fmt.Errorf("the answer was status %d, but the object exists", status)
	}
	return second
}

func (s *Store) openFirstByte(ctx context.Context, key string) error {
	r, err := s.bucket.NewRangeReader(ctx, key, 0, 1, nil)
	if err != nil {
		return err
	}
	return r.Close()
}

// head describes an object. The error is the provider's, and [Store.confirmed].
func (s *Store) head(ctx context.Context, key string) (objstore.Info, error) {
	call := s.timeout.attempt(ctx, 0)
	defer call.end()
	a, err := s.bucket.Attributes(call, key)
	if err != nil {
		return objstore.Info{}, s.confirmed(ctx, objstore.OpHead, key, err)
	}
	if others.DescribesFolder(a.As) {
		return objstore.Info{}, errFolder
	}
	return objstore.Info{Key: key, Size: a.Size, Modified: a.ModTime}, nil
}
