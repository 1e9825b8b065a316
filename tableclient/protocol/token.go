package protocol

// The senders of webhooks whose signatures are checked.
const (
	WebhookGitHub   = "github"
	WebhookStripe   = "stripe"
	WebhookStandard = "standard" // Standard Webhooks
)

// TokenSpec says what an API token may do. It has either Write or Read.
type TokenSpec struct {
	Name string `json:"name"`
	// Write names the topics to which it may send events over HTTP.
	Write []string `json:"write,omitempty"`
	// Read names the tables that it may read.
	Read []string `json:"read,omitempty"`
	// Webhook names the sender whose signature each request needs. Write then has one topic.
	Webhook string `json:"webhook,omitempty"`
}

// CreateToken is the body of create_token.
type CreateToken struct {
	TokenSpec
	// LifetimeMs is the time after which the token expires; 0 is never.
	LifetimeMs int64 `json:"lifetime_ms,omitempty"`
	// SigningSecrets has the one or two secrets with which the sender of a webhook signs.
	SigningSecrets []string `json:"signing_secrets,omitempty"`
}

// Token describes an API token.
type Token struct {
	TokenSpec
	Creator   string `json:"creator"`
	CreatedMs int64  `json:"created_ms"`
	ExpiresMs int64  `json:"expires_ms,omitempty"`
	// Invalid says why it no longer works.
	Invalid string `json:"invalid,omitempty"`
	// Warning says what may not work as its creator expects.
	Warning string `json:"warning,omitempty"`
	// LastUsedMs is when a listener last accepted it, or 0. Refusals has the latest refused request for each of up to five reasons, the
	// newest first. Both can lack the last minute of other nodes, or that before a crash.
	LastUsedMs int64          `json:"last_used_ms,omitempty"`
	Refusals   []TokenRefusal `json:"refusals,omitempty"`
	// Secret is set only in the result of create_token. The server does not keep it.
	Secret string `json:"secret,omitempty"`
}

// TokenRefusal is a refused request that had a token.
type TokenRefusal struct {
	TimeMs int64  `json:"time_ms"`
	Reason string `json:"reason"`
}
