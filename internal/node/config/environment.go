package config

import (
	"cmp"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/base/nearest"
)

func (l *loader) environment(environ []string) layer {
	byEnv := map[string]string{envName(TopicDefault): TopicDefault, envName(FileKey): FileKey}
	for i := range table {
		byEnv[table[i].Env] = table[i].Key
	}
	l.warnOfKafkaVariables(environ)
	out := l.openTelemetry(environ)
	for _, kv := range slices.Sorted(slices.Values(environ)) {
		env, text, _ := strings.Cut(kv, "=")
		if !strings.HasPrefix(env, envPrefix) || text == "" {
			continue
		}
		source := envSource(env)
		switch name, known := byEnv[env]; {
		case !known:
			l.unknownVariable(env, text, slices.Sorted(maps.Keys(byEnv)))
		case name == FileKey:
		case name == TopicDefault:
			pairs := strings.FieldsFunc(text, func(r rune) bool { return r == ';' || r == '\n' })
			l.envProblems = append(l.envProblems, out.addPairs(pairs, source)...)
		default:
			out[name] = given{text, source}
		}
	}
	return out
}

// openTelemetry reads OpenTelemetry's standard variables. Our own overrides them, and one for traces alone overrides the
// one for all signals. They may be meant for other programs, so a receiver that cannot be used is ignored.
func (l *loader) openTelemetry(environ []string) layer {
	exporters := cmp.Or(getenv(environ, "OTEL_TRACES_EXPORTER"), "otlp")
	if strings.EqualFold(getenv(environ, "OTEL_SDK_DISABLED"), "true") || !strings.Contains(exporters, "otlp") {
		return layer{}
	}
	name := "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"
	endpoint := getenv(environ, name)
	if endpoint == "" {
		name = "OTEL_EXPORTER_OTLP_ENDPOINT"
		endpoint = getenv(environ, name)
		if endpoint == "" {
			return layer{}
		}
		endpoint = strings.TrimSuffix(endpoint, "/") + "/v1/traces"
	}
	protocol := cmp.Or(getenv(environ, "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL"), getenv(environ, "OTEL_EXPORTER_OTLP_PROTOCOL"))
	if protocol == "grpc" || !isHTTPURL(endpoint) {
		l.warnings = append(l.warnings, name+" is ignored: traces need a receiver of OTLP over HTTP, such as http://127.0.0.1:4318")
		return layer{}
	}
	return layer{"trace-endpoint": given{endpoint, envSource(name)}}
}

func isHTTPURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && u.Host != "" && (u.Scheme == "http" || u.Scheme == "https")
}

// foreignVariable matches what Kubernetes and Docker set for a service whose name begins with "tidemark", and the variables of the
// client commands.
var foreignVariable = regexp.MustCompile(
	`_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT(_\d+_(TCP|UDP|SCTP)\w*)?)$|^TIDEMARK_(NAME|ENV_\w+|SERVER|FLIGHT|REGISTRY|CLIENT_\w+)$`)

// unknownVariable handles a TIDEMARK_ variable that is no key. Other programs share the environment, so it is an error only if it
// is one of ours with misplaced underscores.
func (l *loader) unknownVariable(env, value string, known []string) {
	unknown := &UnknownKeyError{Key: env, Nearest: nearest.Name(env, known), Source: "environment"}
	if ours := FromKafkaValue(settingOfVariable(strings.TrimPrefix(env, envPrefix)), value); ours != "" {
		key, setting, _ := strings.Cut(ours, " ")
		unknown.Nearest = strings.TrimSuffix(envName(key)+"="+setting, "=")
	}
	switch {
	case strings.ReplaceAll(env, "_", "") == strings.ReplaceAll(unknown.Nearest, "_", ""):
		l.envProblems = append(l.envProblems, unknown)
	case !foreignVariable.MatchString(env):
		l.warnings = append(l.warnings, unknown.Error()+"; it is ignored")
	}
}

func getenv(environ []string, name string) string {
	for _, kv := range environ {
		if value, ok := strings.CutPrefix(kv, name+"="); ok {
			return value
		}
	}
	return ""
}
