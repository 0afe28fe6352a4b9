package tracing

import (
	"bytes"
	"log/slog"
	"testing"

	sdk "go.opentelemetry.io/otel/sdk/trace"

	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
)

var xadd = &command.Command{Name: "xadd", Flags: command.Write}

func newTracer(t *testing.T, ratio float64) *Tracer {
	tr, err := New(Config{Endpoint: "http://127.0.0.1:1", Ratio: ratio, Entries: true}, "a", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(tr.Close)
	return tr
}

func TestUntracedIsFree(t *testing.T) {
	tr, argv, calls := newTracer(t, 0), bytes.Fields([]byte("XADD s * f v")), []*call.Call{{}}
	if n := testing.AllocsPerRun(100, func() { tr.Begin(xadd, argv); tr.Follow("x", calls); (*Tracer)(nil).Follow("x", calls) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// A hundredth of the commands is traced, and a collector that is down costs only these spans.
func TestDeadCollector(t *testing.T) {
	tr, traced := newTracer(t, 0.01), int64(0)
	for range 5000 {
		if span := tr.Begin(xadd, nil); span != nil {
			traced++
			span.End([]byte("-ERR x"), 0)
		}
	}
	tr.provider.ForceFlush(t.Context())
	if traced < 45 || traced > 55 || tr.Dropped() != 2*traced {
		t.Errorf("%d traces, %d spans dropped", traced, tr.Dropped())
	}
}

func TestResourceFromEnvironment(t *testing.T) {
	for _, tc := range []struct{ name, attributes, want string }{
		{"", "", "service.instance.id=a,service.name=millrace"},
		{"queue", "", "service.instance.id=a,service.name=queue"},
		{"", "service.name=jobs,service.instance.id=pod-1,zone=b", "service.instance.id=pod-1,service.name=jobs,zone=b"},
		{"queue", "service.name=jobs", "service.instance.id=a,service.name=queue"},
		{"queue", "nonsense,zone=b", "service.instance.id=a,service.name=queue,zone=b"},
	} {
		t.Setenv("OTEL_SERVICE_NAME", tc.name)
		t.Setenv("OTEL_RESOURCE_ATTRIBUTES", tc.attributes)
		_, span := newTracer(t, 1).tracer.Start(t.Context(), "x")
		if got := span.(sdk.ReadOnlySpan).Resource().String(); got != tc.want {
			t.Errorf("%+v: %s", tc, got)
		}
	}
}
