// Package traceconfig holds the settings of package tracing. It does not link OpenTelemetry.
package traceconfig

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
)

// Config selects what to trace, and where to send it.
type Config struct {
	On       bool
	Endpoint string   // URL of the collector; empty uses the environment
	Ratio    *float64 // for requests that are not part of a trace; nil uses the environment
}

// tracesPath is the path of a collector's traces endpoint.
const tracesPath = "/v1/traces"

// local is the default URL of a collector on this machine.
const local = "http://localhost:4318"

// Complete fills in the unset fields of c from the standard environment variables.
func (c Config) Complete(getenv func(string) string) (Config, error) {
	if c.Endpoint == "" {
		endpoint, err := endpointFromEnv(getenv)
		if err != nil {
			return c, err
		}
		c.Endpoint = endpoint
	}
	if c.Ratio == nil {
		ratio, err := ratioFromEnv(getenv)
		if err != nil {
			return c, err
		}
		c.Ratio = &ratio
	}
	return c, nil
}

func endpointFromEnv(getenv func(string) string) (string, error) {
	const ofTraces, ofAll = "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT"
	if p := cmp.Or(getenv("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL"), getenv("OTEL_EXPORTER_OTLP_PROTOCOL")); p == "grpc" {
		return "", errors.New("OpenTelemetry's variables select a gRPC collector, but keyval sends traces over HTTP: give an HTTP collector with -trace-endpoint")
	}
	for _, name := range []string{ofTraces, ofAll} {
		given := getenv(name)
		if given == "" {
			continue
		}
		if name == ofAll { // a base URL for all signals
			given = strings.TrimRight(given, "/") + tracesPath
		}
		endpoint, err := ParseEndpoint(given)
		if err != nil {
			return "", fmt.Errorf("%s: %w", name, err)
		}
		return endpoint, nil
	}
	return local + tracesPath, nil
}

// ParseEndpoint parses the URL of a collector, and adds the default path if it has none.
func ParseEndpoint(s string) (string, error) {
	u, err := url.Parse(s)
	switch {
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "":
		return "", errors.New("not the URL of a collector that takes OTLP over HTTP, such as " + local)
	case u.User != nil:
		return "", errors.New("the URL must not contain a password: set the collector's header with OTEL_EXPORTER_OTLP_HEADERS")
	case u.RawQuery != "" || u.Fragment != "":
		return "", errors.New("the URL of a collector ends with its path: remove the query and fragment")
	}
	if u.Path == "" || u.Path == "/" {
		u.Path = tracesPath
	}
	return u.String(), nil
}

func ratioFromEnv(getenv func(string) string) (float64, error) {
	const sampler, arg = "OTEL_TRACES_SAMPLER", "OTEL_TRACES_SAMPLER_ARG"
	// The parent's sampling decision is always honored.
	kind := strings.TrimPrefix(strings.ToLower(strings.TrimSpace(getenv(sampler))), "parentbased_")
	given := strings.TrimSpace(getenv(arg))
	switch {
	case kind == "always_on":
		return 1, nil
	case kind == "always_off":
		return 0, nil
	case kind != "" && kind != "traceidratio":
		return 0, fmt.Errorf("%s=%s is unknown to keyval: give -trace-ratio", sampler, kind)
	case given == "":
		return 1, nil
	}
	ratio, err := ParseRatio(given)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", arg, err)
	}
	return ratio, nil
}

// ParseRatio parses the fraction of requests to trace.
func ParseRatio(s string) (float64, error) {
	ratio, err := strconv.ParseFloat(s, 64)
	if err != nil || !(ratio >= 0 && ratio <= 1) { // also rejects NaN
		return 0, errors.New("not a fraction from 0 to 1, such as 0.01")
	}
	return ratio, nil
}
