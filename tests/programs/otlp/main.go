// An OTLP/HTTP receiver on the OpenTelemetry Collector's own decoder. It prints each span as a line of JSON.
//
//	otlp-receiver ADDRESS:PORT [AUTHORIZATION]
package main

import (
	"compress/gzip"
	"encoding/json"
	"io"
	"log"
	"net/http"
	"os"

	"go.opentelemetry.io/collector/pdata/ptrace"
)

func decode(request *http.Request) (traces ptrace.Traces, err error) {
	body := request.Body
	if request.Header.Get("Content-Encoding") == "gzip" {
		if body, err = gzip.NewReader(body); err != nil {
			return traces, err
		}
	}
	bytes, err := io.ReadAll(body)
	if err != nil {
		return traces, err
	}
	return (&ptrace.ProtoUnmarshaler{}).UnmarshalTraces(bytes)
}

func receive(response http.ResponseWriter, request *http.Request) {
	if len(os.Args) > 2 && request.Header.Get("Authorization") != os.Args[2] {
		response.WriteHeader(http.StatusUnauthorized)
		return
	}
	traces, err := decode(request)
	if err != nil || request.Header.Get("Content-Type") != "application/x-protobuf" {
		response.WriteHeader(http.StatusBadRequest)
		return
	}
	lines := json.NewEncoder(os.Stdout)
	for _, resource := range traces.ResourceSpans().All() {
		for _, scope := range resource.ScopeSpans().All() {
			for _, span := range scope.Spans().All() {
				lines.Encode(map[string]any{
					"trace": span.TraceID().String(), "id": span.SpanID().String(), "parent": span.ParentSpanID().String(),
					"state": span.TraceState().AsRaw(), "name": span.Name(), "kind": span.Kind().String(),
					"start": span.StartTimestamp(), "end": span.EndTimestamp(),
					"status": span.Status().Code().String(), "message": span.Status().Message(),
					"attributes": span.Attributes().AsRaw(), "resource": resource.Resource().Attributes().AsRaw(),
				})
			}
		}
	}
}

func main() {
	http.HandleFunc("POST /v1/traces", receive)
	log.Fatal(http.ListenAndServe(os.Args[1], nil))
}
