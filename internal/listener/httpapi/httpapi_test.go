package httpapi

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/listener/httpapi/webhook"
)

func eventsOf(t *testing.T, body string) (events []string) {
	require.NoError(t, splitEvents([]byte(body), func(event []byte) error {
		events = append(events, string(event))
		return nil
	}))
	return events
}

func TestBodiesAreSplitIntoTheirEvents(t *testing.T) {
	for body, want := range map[string][]string{
		"\uFEFF{}":                      {"{}"},
		"[]":                            nil,
		`[{"a":"]\\"}, "x,\"y" ,null ]`: {`{"a":"]\\"}`, `"x,\"y"`, "null"},
		"{\"a\":1}\r\n\r\n{\"a\":2}":    {`{"a":1}`, `{"a":2}`},
		"{\"a\":\n{\"a\":2}":            {`{"a":`, `{"a":2}`},
		"[{}]\n[{}]":                    {"[{}]", "[{}]"},
		"{\n\"a\":\n{}\n}{\n}":          {"{\n\"a\":\n{}\n}", "{\n}"},
		"{\n\"cut\": [\n{\"a\":1}\n":    {"{\n\"cut\": [\n{\"a\":1}"},
	} {
		require.Equal(t, want, eventsOf(t, body), body)
	}
	deep := strings.Repeat("[", 1<<20)
	require.Equal(t, []string{deep}, eventsOf(t, deep))
}

func TestObjectsWithoutNewlinesBetweenThemAreEvents(t *testing.T) {
	for body, want := range map[string][]string{
		`{"a":"}{"}{"a":2} {"a":3}`: {`{"a":"}{"}`, `{"a":2}`, `{"a":3}`},
		`{"a":1}{bad}{"a":2}{"a":`:  {`{"a":1}`, `!{bad}`, `{"a":2}`, `!{"a":`},
		`[{"a":1},7][{"a":2}]`:      {`{"a":1}`, `!7`, `{"a":2}`},
		`{"a":1} and {"a":2}`:       {`!{"a":1} and {"a":2}`},
		"{\"a\":\"\xe9\"}{}":        {"!{\"a\":\"\xe9\"}", "{}"},
	} {
		var events []string
		require.NoError(t, eachEvent([]byte(body), func(event []byte, isValid bool) error {
			events = append(events, map[bool]string{false: "!"}[isValid]+string(event))
			return nil
		}))
		require.Equal(t, want, events, body)
	}
}

func FuzzSplittingLosesNothing(f *testing.F) {
	for _, seed := range []string{`[1, {"a": "\""}, [2]]`, "{}\n{\n", "{\n}{\n}", "}\n]"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, body string) {
		body = "\n" + strings.ReplaceAll(body, "\uFEFF", "")
		events := eventsOf(t, body)
		require.NoError(t, eachEvent([]byte(body), func(event []byte, isValid bool) error {
			require.True(t, !isValid || json.Valid(event), "%s", event)
			return nil
		}))
		var elements []json.RawMessage
		if json.Unmarshal([]byte(body), &elements) == nil && elements != nil {
			require.Len(t, events, len(elements))
			for i, element := range elements {
				require.Equal(t, string(element), events[i])
			}
			return
		}
		withoutSpace := strings.NewReplacer(" ", "", "\t", "", "\r", "", "\n", "")
		require.Equal(t, withoutSpace.Replace(body), withoutSpace.Replace(strings.Join(events, "")))
	})
}

func TestARequestIsRefusedWhileOthersHoldTheMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := budget.New(1 << 20)
		first, second := reservation{budget: shared}, reservation{budget: shared}
		require.NoError(t, first.add(t.Context(), 4<<20), "alone, it may exceed the budget")
		require.Equal(t, http.StatusServiceUnavailable, statusOf(second.add(t.Context(), 1)))
		first.release()
		require.NoError(t, second.add(t.Context(), 1))
		second.release()
		held, _ := shared.Used()
		require.Zero(t, held)
	})
}

func TestASignatureCountsOnlyNearItsTime(t *testing.T) {
	const body = `{"id": "evt_1"}`
	mac := hmac.New(sha256.New, []byte("whsec_key"))
	mac.Write([]byte("1000." + body))
	header := http.Header{"Stripe-Signature": {fmt.Sprintf("t=1000,v1=00,v1=%x", mac.Sum(nil))}}
	for now, isValid := range map[int64]bool{699: false, 700: true, 1300: true, 1301: false} {
		_, err := webhook.Verify("stripe", []string{"whsec_key"}, header, []byte(body), time.Unix(now, 0))
		require.Equal(t, isValid, err == nil, "at %d: %v", now, err)
	}
}

func FuzzAWebhookNeedsItsSecret(f *testing.F) {
	f.Add("sha256=", "", []byte("{}"))
	f.Add("t=0,v1=,v1", "0", []byte(`{"id": "a"}`))
	f.Add("v1, v1,AA==", "0", []byte("payload=%"))
	f.Fuzz(func(t *testing.T, signature, timestamp string, body []byte) {
		header := http.Header{
			"X-Hub-Signature-256": {signature}, "Stripe-Signature": {signature}, "Webhook-Signature": {signature}, "Webhook-Timestamp": {timestamp},
		}
		for _, sender := range []string{"github", "stripe", "standard"} {
			_, err := webhook.Verify(sender, []string{"whsec_c2VjcmV0"}, header, body, time.Unix(0, 0))
			require.ErrorIs(t, err, webhook.ErrSignature)
		}
	})
}

func TestTheDescriptionHasEveryRoute(t *testing.T) {
	var document struct {
		Paths map[string]map[string]any `json:"paths"`
	}
	require.NoError(t, json.Unmarshal(description, &document))
	var described []string
	for path, methods := range document.Paths {
		for method := range methods {
			described = append(described, strings.ToUpper(method)+" "+path)
		}
	}
	var served []string
	for _, r := range routes {
		served = append(served, r.pattern)
	}
	require.ElementsMatch(t, served, described)
}
