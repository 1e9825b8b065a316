// Package secrets removes credentials from the errors of libraries that repeat a request's URL, or what they were given.
package secrets

import (
	"errors"
	"os"
	"regexp"
	"strings"
)

const hidden = "***"

// replacements are applied in order. A query goes as a whole, since any of its parameters may be a signature.
var replacements = []struct {
	pattern *regexp.Regexp
	with    string
}{
	{regexp.MustCompile(`(://)[^\s/"]*@`), "${1}" + hidden + "@"},
	{regexp.MustCompile(`(://[^\s"?]*)\?[^\s"]*[^\s":,]`), "${1}"},
	{regexp.MustCompile(`(?i)\b(sig|AccountKey|SharedAccessSignature)=[^\s"&;]+`), "${1}=" + hidden},
	{regexp.MustCompile(`(?s)(parse failed of process output): .*`), "${1}"}, // the AWS SDK repeats what a credential_process has printed
}

// variables hold secrets that a server may repeat in its answer.
var variables = []string{"AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AZURE_STORAGE_KEY", "AZURE_STORAGE_SAS_TOKEN", "AZURE_CLIENT_SECRET"}

// minLength keeps a short value, such as that of a test server, from being replaced within ordinary words.
const minLength = 12

// Remove returns an error whose text has no credentials. It still matches what err matches, and is nil if that is.
func Remove(err error) error {
	if err == nil {
		return nil
	}
	original := err.Error()
	text := original
	for _, name := range variables {
		if value := os.Getenv(name); len(value) >= minLength {
			text = strings.ReplaceAll(text, value, hidden)
		}
	}
	for _, r := range replacements {
		text = r.pattern.ReplaceAllString(text, r.with)
	}
	if text == original {
		return err
	}
	return &reworded{text: text, cause: err}
}

// keysInURL does not parse the URL, since a secret with a slash would count as a port or a path. No bucket has a colon in its name.
var keysInURL = regexp.MustCompile(`(?s)^[^:/]*://[^/?]*:.*@`)

// CheckStoreURL refuses a URL such as s3://KEY:SECRET@bucket, and repeats no part of it.
func CheckStoreURL(url string) error {
	if keysInURL.MatchString(url) {
		return errors.New("open object store: credentials do not belong into the URL")
	}
	return nil
}

type reworded struct {
	text  string
	cause error
}

func (e *reworded) Error() string { return e.text }
func (e *reworded) Unwrap() error { return e.cause }
