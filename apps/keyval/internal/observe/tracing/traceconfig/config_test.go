package traceconfig

import (
	"strings"
	"testing"
)

func TestParseEndpoint(t *testing.T) {
	for _, c := range []struct{ given, want, err string }{
		{given: "http://localhost:4318", want: "http://localhost:4318/v1/traces"},
		{given: "http://localhost:4318/", want: "http://localhost:4318/v1/traces"},
		{given: "https://otel.example.com/v1/traces", want: "https://otel.example.com/v1/traces"},
		{given: "https://otel.example.com/otlp/", want: "https://otel.example.com/otlp/"},
		{given: "localhost:4318", err: "not the URL"},
		{given: "4318", err: "not the URL"},
		{given: "http://", err: "not the URL"},
		{given: "http://:4318", err: "not the URL"},
		{given: "grpc://localhost:4317", err: "not the URL"},
		{given: "http://me:secret@localhost:4318", err: "OTEL_EXPORTER_OTLP_HEADERS"},
		{given: "http://localhost:4318?key=secret", err: "remove the query and fragment"},
	} {
		got, err := ParseEndpoint(c.given)
		if got != c.want || (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
			t.Errorf("%s: got %q, %v, want %q, %q", c.given, got, err, c.want, c.err)
		}
		if err != nil && strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: the error tells the secret: %v", c.given, err)
		}
	}
}

func TestStandardVariables(t *testing.T) {
	none := 0.0
	for _, c := range []struct {
		name     string
		env      string
		given    Config
		endpoint string
		ratio    float64
		err      string
	}{
		{name: "nothing", endpoint: "http://localhost:4318/v1/traces", ratio: 1},
		{name: "for all signals", env: "OTEL_EXPORTER_OTLP_ENDPOINT=http://c:1/otlp/", endpoint: "http://c:1/otlp/v1/traces", ratio: 1},
		{
			name: "for traces", env: "OTEL_EXPORTER_OTLP_ENDPOINT=http://c:1 OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=http://d:1/t",
			endpoint: "http://d:1/t", ratio: 1,
		},
		{
			name: "flags count first", env: "OTEL_EXPORTER_OTLP_ENDPOINT=http://c:1 OTEL_TRACES_SAMPLER=always_on OTEL_EXPORTER_OTLP_PROTOCOL=grpc",
			given: Config{Endpoint: "http://e:1/v1/traces", Ratio: &none}, endpoint: "http://e:1/v1/traces", ratio: 0,
		},
		{name: "another protocol", env: "OTEL_EXPORTER_OTLP_PROTOCOL=grpc OTEL_EXPORTER_OTLP_ENDPOINT=http://c:4317", err: "-trace-endpoint"},
		{name: "no URL", env: "OTEL_EXPORTER_OTLP_ENDPOINT=c:4318", err: "OTEL_EXPORTER_OTLP_ENDPOINT: not the URL"},
		{
			name: "a ratio", env: "OTEL_TRACES_SAMPLER=parentbased_traceidratio OTEL_TRACES_SAMPLER_ARG=0.25",
			endpoint: "http://localhost:4318/v1/traces", ratio: 0.25,
		},
		{name: "a ratio alone", env: "OTEL_TRACES_SAMPLER_ARG=0.25", endpoint: "http://localhost:4318/v1/traces", ratio: 0.25},
		{name: "off", env: "OTEL_TRACES_SAMPLER=always_off", endpoint: "http://localhost:4318/v1/traces", ratio: 0},
		{name: "another sampler", env: "OTEL_TRACES_SAMPLER=jaeger_remote", err: "give -trace-ratio"},
		{name: "no ratio", env: "OTEL_TRACES_SAMPLER_ARG=NaN", err: "from 0 to 1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := c.given.Complete(environment(c.env))
			if c.err != "" {
				if err == nil || !strings.Contains(err.Error(), c.err) {
					t.Errorf("got %v, want an error with %q", err, c.err)
				}
				return
			}
			if err != nil || got.Endpoint != c.endpoint || *got.Ratio != c.ratio {
				t.Errorf("got %+v, %v, want %s and %v", got, err, c.endpoint, c.ratio)
			}
		})
	}
}

// environment returns a getenv for a line such as A=1 B=2.
func environment(line string) func(string) string {
	return func(name string) string {
		for one := range strings.FieldsSeq(line) {
			if value, ok := strings.CutPrefix(one, name+"="); ok {
				return value
			}
		}
		return ""
	}
}
