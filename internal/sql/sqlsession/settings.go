package sqlsession

import (
	"cmp"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/tidemark-io/tidemark/internal/format/sqllex"
	"github.com/tidemark-io/tidemark/internal/sql/sqltoken"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// serverVersion is the release of PostgreSQL whose catalog the workers have.
const serverVersion = "15.0"

// settings has the values of a session's settings. It is immutable.
type settings struct {
	values map[string]string // by the name in lower case

	zone       *time.Location
	searchPath []string
	timeout    time.Duration
}

// setting describes a setting that the server knows.
type setting struct {
	initial string
	// accepted matches the values in lower case that the server can honour. A setting without it is fixed.
	accepted *regexp.Regexp
	// reportedAs is set if clients are told of each change.
	reportedAs string
}

func oneOf(pattern string) *regexp.Regexp { return regexp.MustCompile(`^(?s:` + pattern + `)$`) }

var (
	anything = oneOf(".*")
	isOn     = oneOf("on|true|yes|1")
	boolean  = oneOf("on|true|yes|1|off|false|no|0")
	levels   = oneOf("read committed|read uncommitted|repeatable read|serializable")
)

var knownSettings = map[string]setting{
	"application_name":              {accepted: anything, reportedAs: "application_name"},
	"client_encoding":               {initial: "UTF8", accepted: oneOf("'?(utf-?_?8|unicode|sql_ascii)'?"), reportedAs: "client_encoding"},
	"datestyle":                     {initial: "ISO, MDY", accepted: oneOf("iso(, *(mdy|ymd|dmy))?"), reportedAs: "DateStyle"},
	"default_transaction_read_only": {initial: "off", accepted: boolean, reportedAs: "default_transaction_read_only"},
	"in_hot_standby":                {initial: "off", reportedAs: "in_hot_standby"},
	"integer_datetimes":             {initial: "on", reportedAs: "integer_datetimes"},
	"intervalstyle":                 {initial: "postgres", accepted: oneOf("postgres"), reportedAs: "IntervalStyle"},
	"is_superuser":                  {initial: "off", reportedAs: "is_superuser"},
	"server_encoding":               {initial: "UTF8", reportedAs: "server_encoding"},
	"server_version":                {reportedAs: "server_version"},
	"session_authorization":         {reportedAs: "session_authorization"},
	"standard_conforming_strings":   {initial: "on", accepted: isOn, reportedAs: "standard_conforming_strings"},
	"timezone":                      {initial: "UTC", accepted: anything, reportedAs: "TimeZone"},

	autocommitWrites:                      {initial: "off", accepted: boolean},
	"bytea_output":                        {initial: "hex", accepted: oneOf("hex")},
	"client_min_messages":                 {initial: "notice", accepted: oneOf("debug[1-5]?|log|info|notice|warning|error")},
	"cut_nanoseconds":                     {initial: "off", accepted: boolean},
	defaultIsolation:                      {initial: readCommitted, accepted: levels},
	"extra_float_digits":                  {initial: "1", accepted: oneOf("[123]")},
	"idle_in_transaction_session_timeout": {initial: "0", accepted: oneOf("0")},
	"jit":                                 {initial: "off", accepted: oneOf("off|false|no|0")},
	"lock_timeout":                        {initial: "0", accepted: anything}, // no statement waits for a lock
	"max_identifier_length":               {initial: "255"},
	"max_index_keys":                      {initial: "32"},
	postgresSemantics:                     {initial: "off", accepted: boolean},
	"search_path":                         {initial: `"default"`, accepted: anything},
	"server_version_num":                  {initial: "150000"},
	"ssl_renegotiation_limit":             {initial: "0", accepted: oneOf("0")}, // Npgsql 4 sends it over TLS
	skipConstraints:                       {initial: "off", accepted: boolean},
	"stale_reads":                         {initial: "off", accepted: boolean},
	"statement_timeout":                   {initial: "0", accepted: anything},
	transactionIsolation:                  {initial: readCommitted, accepted: levels},
	"transaction_read_only":               {initial: "off", accepted: boolean},
	"transaction_timeout":                 {initial: "0", accepted: oneOf("0")},
	"whole_transactions":                  {initial: "on", accepted: boolean},

	// A dump sets these. They are about functions, policies, XML and storage, which the server does not have.
	"check_function_bodies":       {initial: "on", accepted: boolean},
	"default_table_access_method": {initial: "heap", accepted: oneOf("heap")},
	"default_tablespace":          {accepted: oneOf("")},
	"default_with_oids":           {initial: "off", accepted: oneOf("off|false")},
	"row_security":                {initial: "on", accepted: boolean},
	"xmloption":                   {initial: "content", accepted: oneOf("content")},
}

const (
	readCommitted        = "read committed"
	transactionIsolation = "transaction_isolation"
	defaultIsolation     = "default_transaction_isolation"
	// PostgreSQL lacks these three settings, and cut_nanoseconds, stale_reads and whole_transactions. Workers read all but the first two.
	autocommitWrites  = "autocommit_writes"
	skipConstraints   = "skip_constraints"
	postgresSemantics = "postgres_semantics"
	// These bound the settings with a dot in their name, which are the client's own.
	maxSettings     = 256
	maxSettingBytes = 4 << 10
)

func defaultSettings(user string, o *Options) *settings {
	s := &settings{values: map[string]string{}, zone: time.UTC, searchPath: []string{protocol.DefaultDatabase}}
	for name, known := range knownSettings {
		s.values[name] = known.initial
	}
	s.values["session_authorization"] = user
	s.values["server_version"] = serverVersion + " (Tidemark " + o.Version + ")"
	if o.PostgresSemantics {
		s.values[postgresSemantics] = "on"
	}
	return s
}

func unknownSetting(name string) error {
	return Errorf("42704", "unrecognized configuration parameter %.100q", name)
}

// with returns the settings with one value changed.
func (s *settings) with(name, value string) (_ *settings, err error) {
	name = strings.ToLower(name)
	known, isKnown := knownSettings[name]
	lower := strings.ToLower(value)
	switch {
	case !isKnown && !strings.Contains(name, "."):
		return nil, unknownSetting(name)
	case len(name)+len(value) > maxSettingBytes || (!isKnown && len(s.values) >= maxSettings):
		return nil, Errorf("54000", "a session has at most %d settings, of %d bytes each", maxSettings, maxSettingBytes)
	case isKnown && known.accepted == nil:
		return nil, Errorf("55P02", "parameter %q cannot be changed", name)
	case isKnown && !known.accepted.MatchString(lower):
		return nil, Errorf("22023", "parameter %q cannot be %.100q here; it is %q", name, value, s.values[name])
	}
	changed := *s
	switch {
	case name == "timezone":
		changed.zone, value, err = parseZone(value)
	case name == "search_path":
		changed.searchPath, err = parseSearchPath(value)
	case name == "statement_timeout":
		changed.timeout, err = parseTimeout(lower)
	case name == "client_encoding" && lower == "sql_ascii": // which converts nothing
		value = "SQL_ASCII"
	case known.accepted == boolean && isOn.MatchString(lower):
		value = "on"
	case known.accepted == boolean:
		value = "off"
	case name == "client_min_messages", known.accepted == levels:
		value = lower
	case isKnown && known.accepted != anything && name != "extra_float_digits":
		value = known.initial
	}
	if err != nil {
		return nil, err
	}
	changed.values = maps.Clone(s.values)
	changed.values[name] = value
	return &changed, nil
}

func parseSearchPath(text string) (path []string, _ error) {
	names, err := sqltoken.Tokenize(strings.ReplaceAll(text, "$user", "user"))
	if err != nil || !utf8.ValidString(text) {
		return nil, Errorf("22023", "invalid search_path %.100q", text)
	}
	for _, t := range names {
		if !t.IsName() && !t.Is(",") {
			return nil, Errorf("22023", "invalid search_path %.100q: put names in double quotes", text)
		}
		if t.IsName() {
			path = append(path, t.Value())
		}
	}
	if slices.Contains(path, "pg_temp") && !slices.Equal(path, []string{"pg_catalog", "pg_temp"}) { // tools set that to find no user's names
		return nil, Errorf("0A000", "search_path cannot have pg_temp: temporary tables are always found first, and only CREATE TEMPORARY TABLE makes one")
	}
	return path, nil
}

var (
	timeoutText  = regexp.MustCompile(`^(\d{1,10}) *(ms|s|min|h|d)?$`)
	timeoutUnits = map[string]time.Duration{"s": time.Second, "min": time.Minute, "h": time.Hour, "d": 24 * time.Hour}
)

func parseTimeout(text string) (time.Duration, error) {
	if parts := timeoutText.FindStringSubmatch(text); parts != nil {
		n, _ := strconv.ParseInt(parts[1], 10, 64) // it has matched
		if unit := cmp.Or(timeoutUnits[parts[2]], time.Millisecond); n <= math.MaxInt64/int64(unit) {
			return time.Duration(n) * unit, nil
		}
	}
	return 0, Errorf("22023", "invalid statement_timeout %.100q: use a whole number of ms, s, min, h or d", text)
}

// settingName reads the name of SET, RESET or SHOW.
func settingName(t *tokens) string {
	switch {
	case t.Take("time", "zone"):
		return "timezone"
	case t.Take("transaction", "isolation", "level"):
		return transactionIsolation
	case t.Take("session", "authorization"):
		return "session_authorization"
	case t.Take("names"):
		return "client_encoding"
	case t.Take("schema"):
		return "search_path"
	}
	t.Take("variable") // as on the other listeners, whose advice the errors give
	name := t.Next().Value()
	for t.Take(".") {
		name += "." + t.Next().Value()
	}
	return strings.ToLower(name)
}

// set runs SET, after its first word.
func (c *Session) set(t tokens) error {
	if t.Take("session", "characteristics", "as", "transaction") {
		return c.setModes(t, "default_")
	}
	isLocal := t.Take("local")
	if !t.Begins("session", "authorization") {
		t.Take("session")
	}
	if c.tx.kind == untilSync && (isLocal || t.Begins("transaction")) {
		c.warn("25P01", "this setting lasts only for a transaction block, and there is none")
	}
	if t.Take("transaction") {
		return c.setModes(t, "")
	}
	name := settingName(&t)
	if !t.Take("to") {
		t.Take("=")
	}
	if name == "timezone" && t.Begins("interval") && t.At(1).Kind == sqllex.String {
		return c.setZoneInterval(t[1:], isLocal)
	}
	if len(t) == 0 {
		return t.Unexpected()
	}
	if len(t) == 1 && (t[0].Is("default") || t[0].Is("local")) {
		return c.resetSetting(name, isLocal)
	}
	var value strings.Builder
	for _, each := range t {
		switch {
		case each.Is(","):
			value.WriteString(", ")
		case name == "search_path" && each.Kind != sqllex.Word && each.Kind != sqllex.Symbol:
			value.WriteString(sqltoken.QuoteName(each.Value()))
		default:
			value.WriteString(each.Value())
		}
	}
	return c.change(name, value.String(), isLocal)
}

// setZoneInterval reads an offset east of Greenwich, as in '+02:00' HOUR TO MINUTE.
func (c *Session) setZoneInterval(t tokens, isLocal bool) error {
	offset := t.Next().Value()
	if !t.Take("hour", "to", "minute") {
		t.Take("hour")
	}
	east, isOffset := parseOffset(offset)
	if !isOffset || len(t) > 0 {
		return Errorf("22023", "the interval of a time zone must be hours and minutes, such as '+05:30'; or use a name such as Asia/Kolkata")
	}
	return c.change("timezone", posixName(east), isLocal)
}

// change sets a value for the session, or if isLocal until the end of the transaction.
func (c *Session) change(name, value string, isLocal bool) error {
	changed, err := c.settings.with(name, value)
	if err != nil {
		return err
	}
	name = strings.ToLower(name)
	isLocal = isLocal || strings.HasPrefix(name, "transaction_")
	if !isLocal {
		committed, err := c.tx.committed.with(name, value)
		if err != nil {
			return err
		}
		c.tx.committed = committed
	}
	c.settings = changed
	return nil
}

func (c *Session) reset(t tokens) error {
	if t.Take("all") {
		c.settings = c.initial
		c.tx.committed = c.initial
		return t.End()
	}
	name := settingName(&t)
	if err := t.End(); err != nil {
		return err
	}
	return c.resetSetting(name, false)
}

// resetSetting gives a setting the value that the session began with.
func (c *Session) resetSetting(name string, isLocal bool) error {
	if name == "session_authorization" || name == "role" { // neither can have changed
		return nil
	}
	return c.change(name, c.initial.values[name], isLocal)
}
