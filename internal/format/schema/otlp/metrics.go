package otlp

import (
	"cmp"
	"encoding/hex"

	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	metricspb "go.opentelemetry.io/proto/otlp/metrics/v1"
)

// dataPoint is what the points of all types of metrics have.
type dataPoint interface {
	GetTimeUnixNano() uint64
	GetStartTimeUnixNano() uint64
	GetAttributes() []*commonpb.KeyValue
	GetFlags() uint32
}

// pointValues has the columns that depend on the type of a metric. Those that its type lacks stay nil.
type pointValues struct {
	metricType                      string
	temporality, isMonotonic        any
	value, intValue                 any
	count, sum, least, most         any
	bucketCounts, explicitBounds    any
	scale, zeroCount, zeroThreshold any
	positiveOffset, positiveCounts  any
	negativeOffset, negativeCounts  any
	quantiles, exemplars            any
}

func (t *table) addPoint(m *metricspb.Metric, p dataPoint, v pointValues) {
	t.addRow(timeOf(cmp.Or(p.GetTimeUnixNano(), t.arrival)), timeOf(p.GetStartTimeUnixNano()), m.Name, v.metricType, m.Unit, m.Description,
		attributesOf(p.GetAttributes()), int64(p.GetFlags()), v.temporality, v.isMonotonic, v.value, v.intValue, v.count, v.sum, v.least, v.most,
		v.bucketCounts, v.explicitBounds, v.scale, v.zeroCount, v.zeroThreshold, v.positiveOffset, v.positiveCounts, v.negativeOffset,
		v.negativeCounts, v.quantiles, v.exemplars, attributesOf(m.Metadata))
}

func (t *table) addMetrics(data *metricspb.MetricsData) {
	for _, resource := range data.ResourceMetrics {
		for _, scope := range resource.ScopeMetrics {
			if len(scope.Metrics) > 0 {
				t.setOrigin(resource.Resource, resource.SchemaUrl, scope.Scope, scope.SchemaUrl)
			}
			for _, m := range scope.Metrics {
				t.addMetric(m)
			}
		}
	}
}

func (t *table) addMetric(m *metricspb.Metric) {
	for _, p := range m.GetGauge().GetDataPoints() {
		t.addPoint(m, p, numberValues("Gauge", p))
	}
	for _, p := range m.GetSum().GetDataPoints() {
		v := numberValues("Sum", p)
		v.temporality = temporalityOf(m.GetSum().AggregationTemporality)
		v.isMonotonic = m.GetSum().IsMonotonic
		t.addPoint(m, p, v)
	}
	for _, p := range m.GetHistogram().GetDataPoints() {
		t.addPoint(m, p, pointValues{
			metricType: "Histogram", temporality: temporalityOf(m.GetHistogram().AggregationTemporality),
			count: p.Count, sum: optional(p.Sum), least: optional(p.Min), most: optional(p.Max), bucketCounts: p.BucketCounts, explicitBounds: p.ExplicitBounds,
			exemplars: exemplarsOf(p.Exemplars),
		})
	}
	for _, p := range m.GetExponentialHistogram().GetDataPoints() {
		t.addPoint(m, p, pointValues{
			metricType: "ExponentialHistogram", temporality: temporalityOf(m.GetExponentialHistogram().AggregationTemporality),
			count: p.Count, sum: optional(p.Sum), least: optional(p.Min), most: optional(p.Max),
			scale: p.Scale, zeroCount: p.ZeroCount, zeroThreshold: p.ZeroThreshold,
			positiveOffset: p.Positive.GetOffset(), positiveCounts: p.Positive.GetBucketCounts(),
			negativeOffset: p.Negative.GetOffset(), negativeCounts: p.Negative.GetBucketCounts(), exemplars: exemplarsOf(p.Exemplars),
		})
	}
	for _, p := range m.GetSummary().GetDataPoints() {
		var quantiles [][]any
		for _, q := range p.QuantileValues {
			quantiles = append(quantiles, []any{q.Quantile, q.Value})
		}
		t.addPoint(m, p, pointValues{metricType: "Summary", count: p.Count, sum: p.Sum, quantiles: quantiles})
	}
}

// numberValues keeps an integer twice, since a float cannot hold every one.
func numberValues(metricType string, p *metricspb.NumberDataPoint) pointValues {
	v := pointValues{metricType: metricType, exemplars: exemplarsOf(p.Exemplars)}
	switch number := p.Value.(type) {
	case *metricspb.NumberDataPoint_AsDouble:
		v.value = number.AsDouble
	case *metricspb.NumberDataPoint_AsInt:
		v.value = float64(number.AsInt)
		v.intValue = number.AsInt
	}
	return v
}

func exemplarsOf(exemplars []*metricspb.Exemplar) (all [][]any) {
	for _, e := range exemplars {
		var value, intValue any
		switch number := e.Value.(type) {
		case *metricspb.Exemplar_AsDouble:
			value = number.AsDouble
		case *metricspb.Exemplar_AsInt:
			value = float64(number.AsInt)
			intValue = number.AsInt
		}
		all = append(all, []any{
			timeOf(e.TimeUnixNano), value, intValue, hex.EncodeToString(e.TraceId), hex.EncodeToString(e.SpanId), attributesOf(e.FilteredAttributes),
		})
	}
	return all
}

func temporalityOf(t metricspb.AggregationTemporality) string {
	return nameOf(t, "Unspecified", "Delta", "Cumulative")
}

func optional(number *float64) any {
	if number == nil {
		return nil
	}
	return *number
}
