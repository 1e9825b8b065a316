package kclient

import (
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// Explain turns an error code of the server about a named thing into a sentence that says what to do.
func Explain(what, name string, err error) error {
	if explained := (*notFoundError)(nil); errors.As(err, &explained) {
		return err
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, kerr.UnknownTopicOrPartition), errors.Is(err, kerr.GroupIDNotFound):
		return &notFoundError{what, name, err}
	case errors.Is(err, kerr.TopicAlreadyExists):
		return fmt.Errorf("%s %q exists already", what, name)
	case errors.Is(err, kerr.InvalidTopicException):
		return fmt.Errorf("%q cannot name a %s: a name has 1 to 249 letters, digits, '.', '_' and '-', and must not differ from "+
			"another topic's only in '.' and '_', or only in case if the server's file system ignores that: %w", name, what, err)
	}
	return fmt.Errorf("%s %q: %w", what, name, err)
}

// ExplainWith prefers the server's own message if it has one.
func ExplainWith(what, name string, err error, words string) error {
	for _, plain := range []error{kerr.UnknownTopicOrPartition, kerr.TopicAlreadyExists, kerr.GroupIDNotFound} {
		if errors.Is(err, plain) {
			return Explain(what, name, err)
		}
	}
	if words == "" {
		return Explain(what, name, err)
	}
	return fmt.Errorf("%s %q: %s", what, name, words)
}

// notFoundError says that nothing of a kind has a name.
type notFoundError struct {
	what, name string // topic or group
	code       error
}

func (e *notFoundError) Error() string {
	return fmt.Sprintf("there is no %s %q; 'tidemark %s list' shows what there is", e.what, e.name, e.what)
}

// Unwrap returns the server's code.
func (e *notFoundError) Unwrap() error { return e.code }

// PlainError returns the text of an error, in plain words where the client library's are about request versions or shards.
func PlainError(err error) string {
	var shards *kadm.ShardErrors
	if errors.As(err, &shards) && strings.Contains(err.Error(), "broker is too old") {
		return fmt.Sprintf("this server does not answer %s requests", shards.Name)
	}
	text := err.Error()
	if shards != nil && len(shards.Errs) > 0 {
		text = strings.Replace(text, shards.Error(), shards.Errs[0].Err.Error(), 1)
	}
	if isDenial(err) {
		text += "\nYour login lacks a right. The server logs which as 'access denied', and 'tidemark acl allow' grants it."
	}
	return text
}

func isDenial(err error) bool {
	return errors.Is(err, kerr.TopicAuthorizationFailed) || errors.Is(err, kerr.GroupAuthorizationFailed) ||
		errors.Is(err, kerr.ClusterAuthorizationFailed) || errors.Is(err, kerr.TransactionalIDAuthorizationFailed)
}
