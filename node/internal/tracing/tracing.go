// Package tracing sends traces of some commands to a collector of OpenTelemetry. A forwarded write has these spans:
//
//	xadd                       on the client's node
//	  forward
//	    shard                  on the leader
//	      queue, commit, apply
//	  reply                    on the client's node
//
// A counter chooses the commands. The others never reach the library, because even a span that is not
// recorded costs allocations. No span has the value of a field.
package tracing

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"millrace/admin"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
)

const (
	// maxPerSecond bounds the traces that begin on a node. Others are not begun.
	maxPerSecond = 100
	// maxQueued bounds the spans that wait for the collector. Others are dropped.
	maxQueued = 2048
	// maxLinks bounds the entries that the span of a read links to.
	maxLinks = 32
	// sendTimeout limits one request to the collector, and Close.
	sendTimeout = 2 * time.Second
	// parentField is the field of an entry with the context of its producer, as W3C Trace Context writes it.
	parentField = "traceparent"
	parentBytes = 55
)

// Config says where traces go, and which.
type Config struct {
	Endpoint string  // URL of a collector for OTLP over HTTP; without a path, /v1/traces is used
	Ratio    float64 // the part of reads and writes that is traced, from 0 to 1
	Names    bool    // spans have the first key of their command
	Entries  bool    // an XADD continues the trace in its field traceparent, and reads link to those of their entries
}

// Tracer traces the commands of one node. Follow, Close, Dropped and Example also work on a nil Tracer.
type Tracer struct {
	cfg      Config
	provider *sdk.TracerProvider
	tracer   trace.Tracer
	out      *exporter
	commands atomic.Uint64

	mu       sync.Mutex
	second   int64 // guarded by mu, as all below
	begun    int   // within second
	examples map[string]Example
}

// Example is a command that was traced.
type Example struct {
	TraceID string
	At      time.Time
	Took    time.Duration
}

// New returns a Tracer for the node with an ID. It does not connect yet.
func New(cfg Config, node string, log *slog.Logger) (*Tracer, error) {
	u, err := url.Parse(cfg.Endpoint)
	if err != nil {
		return nil, err
	}
	u.Path = cmp.Or(strings.TrimSuffix(u.Path, "/"), "/v1/traces")
	otlp, err := otlptracehttp.New(context.Background(), otlptracehttp.WithEndpointURL(u.String()),
		otlptracehttp.WithTimeout(sendTimeout), otlptracehttp.WithRetry(otlptracehttp.RetryConfig{}))
	if err != nil {
		return nil, fmt.Errorf("otlp-endpoint: %w", err)
	}
	// OTEL_SERVICE_NAME and OTEL_RESOURCE_ATTRIBUTES come last, so that they replace these values.
	self, err := resource.New(context.Background(),
		resource.WithAttributes(attribute.String("service.name", "millrace"), attribute.String("service.instance.id", node)), resource.WithFromEnv())
	if err != nil {
		log.Warn("a part of OTEL_RESOURCE_ATTRIBUTES is ignored", "error", err)
	}
	t := &Tracer{cfg: cfg, out: &exporter{SpanExporter: otlp, log: log}, examples: make(map[string]Example)}
	t.provider = sdk.NewTracerProvider(
		sdk.WithSampler(sdk.AlwaysSample()), sdk.WithBatcher(t.out, sdk.WithMaxQueueSize(maxQueued), sdk.WithBatchTimeout(time.Second)),
		sdk.WithResource(self),
	)
	t.tracer = t.provider.Tracer("millrace")
	return t, nil
}

// Close sends the spans that wait.
func (t *Tracer) Close() {
	if t != nil {
		ctx, cancel := context.WithTimeout(context.Background(), sendTimeout)
		defer cancel()
		_ = t.provider.Shutdown(ctx) // the node stops in any case
	}
}

// Begin returns the span of a command, or nil if the command is not traced.
func (t *Tracer) Begin(cmd *command.Command, argv [][]byte) *call.Span {
	parent, ok := t.choose(cmd, argv)
	if !ok {
		return nil
	}
	began := time.Now()
	ctx, span := t.tracer.Start(trace.ContextWithSpanContext(context.Background(), parent), cmd.Name, trace.WithSpanKind(trace.SpanKindServer))
	if keys := cmd.KeyIndexes(argv); t.cfg.Names && len(keys) > 0 {
		span.SetAttributes(attribute.String("db.collection.name", admin.Text(fmt.Sprintf("%.128s", argv[keys[0]])).String()))
	}
	return &call.Span{Trace: traceOf(span), End: func(reply []byte, waited time.Duration) {
		now := time.Now()
		t.past(ctx, "reply", now, waited)
		if bytes.HasPrefix(reply, []byte("-")) {
			span.SetStatus(codes.Error, string(bytes.Fields(reply)[0][1:])) // the rest may quote the command
		}
		if t.cfg.Entries {
			link(span, reply)
		}
		t.end(span, now)
		t.mu.Lock()
		defer t.mu.Unlock()
		t.examples[cmd.Name] = Example{span.SpanContext().TraceID().String(), now, max(now.Sub(began)-waited, 0)}
	}}
}

// choose reports whether a command is traced, and returns the span of its producer, if there is one.
func (t *Tracer) choose(cmd *command.Command, argv [][]byte) (parent trace.SpanContext, ok bool) {
	if !cmd.Is(command.Write) && !cmd.Is(command.ReadOnly) && cmd.Name != "exec" && cmd.Name != "eval" && cmd.Name != "evalsha" {
		return parent, false
	}
	if t.cfg.Entries && cmd.Name == "xadd" {
		for i := len(argv) - 2; i > 2; i -= 2 {
			if string(argv[i]) == parentField && len(argv[i+1]) == parentBytes {
				parent = parse(argv[i+1])
				break
			}
		}
	}
	// The factor spreads the chosen commands, so that a client that alternates between two gets traces of both.
	if chance := float64(t.commands.Add(1)*0x9E3779B97F4A7C15>>11) / (1 << 53); chance >= t.cfg.Ratio && !parent.IsSampled() {
		return parent, false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if now := time.Now().Unix(); now != t.second {
		t.second, t.begun = now, 0
	}
	if t.begun++; t.begun > maxPerSecond {
		t.out.dropped.Add(1)
		return parent, false
	}
	return parent, true
}

func parse(value []byte) trace.SpanContext {
	return trace.SpanContextFromContext(propagation.TraceContext{}.Extract(context.Background(), propagation.MapCarrier{parentField: string(value)}))
}

func traceOf(span trace.Span) call.Trace {
	return call.Trace{TraceID: span.SpanContext().TraceID(), SpanID: span.SpanContext().SpanID()}
}

// link links span to the producers of the entries in an encoded reply.
func link(span trace.Span, reply []byte) {
	before := fmt.Appendf(nil, "\n%s\r\n$%d\r\n", parentField, parentBytes)
	for range maxLinks {
		if _, reply, _ = bytes.Cut(reply, before); len(reply) < parentBytes {
			return
		}
		span.AddLink(trace.Link{SpanContext: parse(reply[:parentBytes])})
	}
}

// Follow returns calls with a span around each that is traced. It replaces these by copies, so it leaves alone
// those that can be canceled.
func (t *Tracer) Follow(name string, calls []*call.Call) []*call.Call {
	traced := func(c *call.Call) bool { return c.Trace != nil && c.Kind != call.Block && c.Kind != call.Wait }
	if t == nil || !slices.ContainsFunc(calls, traced) {
		return calls
	}
	calls = slices.Clone(calls)
	for i, c := range calls {
		if traced(c) {
			calls[i] = t.follow(name, c)
		}
	}
	return calls
}

func (t *Tracer) follow(name string, c *call.Call) *call.Call {
	parent := trace.NewSpanContext(trace.SpanContextConfig{TraceID: c.Trace.TraceID, SpanID: c.Trace.SpanID, TraceFlags: trace.FlagsSampled})
	ctx, span := t.tracer.Start(trace.ContextWithSpanContext(context.Background(), parent), name, trace.WithAttributes(attribute.Int("millrace.shard", int(c.Shard))))
	inner := *c
	inner.Trace = new(traceOf(span))
	inner.Done = func(res call.Result) {
		now := time.Now()
		c.Done(res)
		if s := inner.Trace.Stages; s != (call.Stages{}) {
			t.past(ctx, "queue", now.Add(-s.Apply-s.Commit), s.Queue)
			t.past(ctx, "commit", now.Add(-s.Apply), s.Commit)
			t.past(ctx, "apply", now, s.Apply)
		}
		if res.Err != nil {
			span.SetStatus(codes.Error, res.Err.Error())
		}
		t.end(span, now)
	}
	return &inner
}

// past records a span that is over.
func (t *Tracer) past(ctx context.Context, name string, end time.Time, took time.Duration) {
	_, span := t.tracer.Start(ctx, name, trace.WithTimestamp(end.Add(-took)))
	t.end(span, end)
}

// end queues a span. It watches the bound itself, because the library does not tell how many spans it drops.
func (t *Tracer) end(span trace.Span, at time.Time) {
	if t.out.queued.Add(1) > maxQueued {
		t.out.queued.Add(-1)
		t.out.dropped.Add(1)
		return
	}
	span.End(trace.WithTimestamp(at))
}

// Dropped returns the number of spans that were beyond a bound, or that the collector did not take.
func (t *Tracer) Dropped() int64 {
	if t == nil {
		return 0
	}
	return t.out.dropped.Load()
}

// Example returns the last trace of a command.
func (t *Tracer) Example(command string) (e Example, ok bool) {
	if t != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		e, ok = t.examples[command]
	}
	return e, ok
}

// exporter counts spans, and logs failures. The library would print them past the node's log.
type exporter struct {
	sdk.SpanExporter
	log             *slog.Logger
	queued, dropped atomic.Int64
}

func (e *exporter) ExportSpans(ctx context.Context, spans []sdk.ReadOnlySpan) error {
	e.queued.Add(-int64(len(spans)))
	if err := e.SpanExporter.ExportSpans(ctx, spans); err != nil {
		e.dropped.Add(int64(len(spans)))
		e.log.Warn("spans were dropped, because the collector at --otlp-endpoint did not take them", "error", err)
	}
	return nil
}
