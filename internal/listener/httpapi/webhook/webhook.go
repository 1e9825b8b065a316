// Package webhook checks the signatures of deliveries from GitHub, Stripe and senders of Standard Webhooks.
package webhook

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// tolerance is how far a signed time may be from now, as in the senders' own libraries.
	tolerance      = 5 * time.Minute
	maxSecretBytes = 1024
	maxIDBytes     = 256
)

// ErrSignature is matched by the errors which say that a delivery may not be from its sender.
var ErrSignature = errors.New("the signature is not valid")

// Delivery is an event whose signature is right.
type Delivery struct {
	// ID is the same in each attempt to deliver the event.
	ID string
	// Type is the kind of the event, if the body lacks it.
	Type string
	// Payload may alias the body.
	Payload []byte
}

// CheckSecrets returns an error, which quotes no secret, unless a sender is known and can sign with the secrets.
func CheckSecrets(sender string, secrets []string) error {
	if sender != protocol.WebhookGitHub && sender != protocol.WebhookStripe && sender != protocol.WebhookStandard {
		return fmt.Errorf("the sender of a webhook is github, stripe or standard, not %.100q", sender)
	}
	if len(secrets) < 1 || len(secrets) > 2 {
		return errors.New("a webhook has one signing secret, or two while it is being changed")
	}
	for _, secret := range secrets {
		key, err := keyOf(sender, secret)
		if err != nil {
			return errors.New("a secret of Standard Webhooks is whsec_ and base64")
		}
		if len(key) == 0 || len(secret) > maxSecretBytes {
			return fmt.Errorf("a signing secret has 1 to %d bytes", maxSecretBytes)
		}
	}
	return nil
}

func keyOf(sender, secret string) ([]byte, error) {
	if sender == protocol.WebhookStandard {
		return base64.RawStdEncoding.DecodeString(strings.TrimRight(strings.TrimPrefix(secret, "whsec_"), "="))
	}
	return []byte(secret), nil
}

// claim is what the headers of a delivery say about its signature.
type claim struct {
	// prefix is signed before the body.
	prefix     string
	seconds    string
	signatures [][]byte
}

// add ignores a signature that could not be decoded.
func (c *claim) add(signature []byte, err error) {
	if err == nil {
		c.signatures = append(c.signatures, signature)
	}
}

// standardHeader also finds a header under the name that Svix gives it by default.
func standardHeader(h http.Header, name string) string {
	if h.Get("Webhook-Signature") == "" {
		return h.Get("Svix-" + name)
	}
	return h.Get("Webhook-" + name)
}

func claimOf(sender string, h http.Header) (c claim) {
	switch sender {
	case protocol.WebhookGitHub:
		c.add(hex.DecodeString(strings.TrimPrefix(h.Get("X-Hub-Signature-256"), "sha256=")))
	case protocol.WebhookStripe:
		for item := range strings.SplitSeq(h.Get("Stripe-Signature"), ",") {
			switch name, value, _ := strings.Cut(item, "="); name {
			case "t":
				c.seconds = value
			case "v1":
				c.add(hex.DecodeString(value))
			}
		}
		c.prefix = c.seconds + "."
	case protocol.WebhookStandard:
		for item := range strings.FieldsSeq(standardHeader(h, "Signature")) {
			if value, ok := strings.CutPrefix(item, "v1,"); ok {
				c.add(base64.StdEncoding.DecodeString(value))
			}
		}
		c.seconds = standardHeader(h, "Timestamp")
		c.prefix = standardHeader(h, "Id") + "." + c.seconds + "."
	}
	return c
}

func (c *claim) isSignedWith(key, body []byte) bool {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(c.prefix))
	mac.Write(body)
	want := mac.Sum(nil)
	for _, signature := range c.signatures {
		if hmac.Equal(signature, want) {
			return true
		}
	}
	return false
}

// Verify returns the event of a request that is signed with one of the secrets, which have passed [CheckSecrets].
func Verify(sender string, secrets []string, h http.Header, body []byte, now time.Time) (Delivery, error) {
	c := claimOf(sender, h)
	isSigned := false
	for _, secret := range secrets {
		key, err := keyOf(sender, secret)
		isSigned = isSigned || (err == nil && c.isSignedWith(key, body))
	}
	if !isSigned {
		return Delivery{}, fmt.Errorf("%w: it is missing, or was not made by a %s sender with this token's secret", ErrSignature, sender)
	}
	if sender != protocol.WebhookGitHub {
		seconds, err := strconv.ParseInt(c.seconds, 10, 64)
		if err != nil || seconds < now.Add(-tolerance).Unix() || seconds > now.Add(tolerance).Unix() {
			return Delivery{}, fmt.Errorf("%w: its time is more than %v from the server's", ErrSignature, tolerance)
		}
	}
	return deliveryOf(sender, h, body)
}

func deliveryOf(sender string, h http.Header, body []byte) (Delivery, error) {
	d := Delivery{Payload: body}
	switch sender {
	case protocol.WebhookGitHub:
		d.ID = h.Get("X-Github-Delivery")
		d.Type = h.Get("X-Github-Event")
		if strings.HasPrefix(h.Get("Content-Type"), "application/x-www-form-urlencoded") {
			form, _ := url.ParseQuery(string(body)) // JSON under the wrong type stays as it is
			if form.Has("payload") {
				d.Payload = []byte(form.Get("payload"))
			}
		}
	case protocol.WebhookStripe:
		var event struct {
			ID string `json:"id"`
		}
		if err := json.Unmarshal(body, &event); err != nil {
			return d, fmt.Errorf("the body is not an event of Stripe: %w", err)
		}
		d.ID = event.ID
	case protocol.WebhookStandard:
		d.ID = standardHeader(h, "Id")
	}
	if d.ID == "" || len(d.ID) > maxIDBytes {
		return d, fmt.Errorf("a delivery needs an id of 1 to %d bytes", maxIDBytes)
	}
	return d, nil
}
