package fakes3

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// Policy is an IAM policy whose statements allow lists of actions on one resource each. A resource may end in a star.
type Policy struct {
	Version   string
	Statement []struct {
		Effect   string
		Action   []string
		Resource string
	}
}

// ParsePolicy refuses a document with anything that the fake would ignore.
func ParsePolicy(document string) (*Policy, error) {
	decoder := json.NewDecoder(strings.NewReader(document))
	decoder.DisallowUnknownFields()
	p := &Policy{}
	if err := decoder.Decode(p); err != nil {
		return nil, err
	}
	for _, statement := range p.Statement {
		if statement.Effect != "Allow" {
			return nil, fmt.Errorf("the effect %q is not supported", statement.Effect)
		}
	}
	return p, nil
}

// allows takes an empty key for an action on the bucket. An empty action needs no right.
func (b *bucket) allows(action, key string) bool {
	if b.options.Policy == nil || action == "" {
		return true
	}
	resource := strings.TrimSuffix("arn:aws:s3:::"+b.options.Bucket+"/"+key, "/")
	for _, statement := range b.options.Policy.Statement {
		prefix, isPattern := strings.CutSuffix(statement.Resource, "*")
		matches := resource == statement.Resource || (isPattern && strings.HasPrefix(resource, prefix))
		if matches && slices.Contains(statement.Action, action) {
			return true
		}
	}
	return false
}

// actionOf returns the right that a request needs, and the key that it needs it for.
func actionOf(r *http.Request, key string) (action, _ string) {
	query := r.URL.Query()
	switch {
	case query.Has("delete"): // each key is checked
		return "", ""
	case query.Has("list-type"):
		return "s3:ListBucket", ""
	case key == "":
		return "any other action on the bucket", ""
	case r.Method == http.MethodDelete && query.Has("uploadId"):
		return "s3:AbortMultipartUpload", key
	case r.Method == http.MethodDelete:
		return "s3:DeleteObject", key
	case r.Method == http.MethodPut || r.Method == http.MethodPost:
		return "s3:PutObject", key
	}
	return "s3:GetObject", key
}
