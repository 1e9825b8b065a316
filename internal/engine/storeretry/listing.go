package storeretry

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/objstore"
)

// A store may remember deleted objects, as Azure does with soft delete and S3 with delete markers. It scans that history in a listing,
// and answers with empty pages, or slowly. These functions let a caller give such a listing up, narrow it, or get through it.

// pageTime is the time after which a page counts as slow.
const pageTime = 2 * time.Second

// ErrHistory says that a listing was given up, because the store seems to scan deleted objects.
var ErrHistory = errors.New("the listing scans deleted objects")

// UnlessEmpty returns a function that fails with [ErrHistory] at an empty page that is not the last.
func UnlessEmpty(list objstore.ListFunc) objstore.ListFunc {
	return func(ctx context.Context, request objstore.ListRequest) (objstore.Page, error) {
		page, err := list(ctx, request)
		if err == nil && len(page.Objects) == 0 && page.Next != "" {
			return objstore.Page{}, ErrHistory
		}
		return page, err
	}
}

// UnlessSlow returns a function that fails with [ErrHistory] if a page takes longer than 2 s. A store that is silent looks the same.
func UnlessSlow(list objstore.ListFunc) objstore.ListFunc {
	return func(ctx context.Context, request objstore.ListRequest) (objstore.Page, error) {
		limited, cancel := context.WithTimeout(ctx, pageTime)
		defer cancel()
		page, err := list(limited, request)
		switch {
		case err == nil || limited.Err() == nil || ctx.Err() != nil:
			return page, err
		case objstore.Retriable(err): // the time went into retries
			return list(ctx, request)
		}
		return objstore.Page{}, ErrHistory
	}
}

// StartingAfter returns a function whose listings have a key as their [objstore.ListRequest.StartAfter].
func StartingAfter(list objstore.ListFunc, key string) objstore.ListFunc {
	return func(ctx context.Context, request objstore.ListRequest) (objstore.Page, error) {
		request.StartAfter = key
		return list(ctx, request)
	}
}

// Resuming returns a function that retries the pages after the first. A caller that repeats a whole listing might otherwise never
// get through a long one.
func Resuming(list objstore.ListFunc) objstore.ListFunc {
	return func(ctx context.Context, request objstore.ListRequest) (page objstore.Page, err error) {
		if request.Token == "" {
			return list(ctx, request)
		}
		err = Policy{Tries: Foreground}.Do(ctx, func() error {
			page, err = list(ctx, request)
			return err
		})
		return page, err
	}
}
