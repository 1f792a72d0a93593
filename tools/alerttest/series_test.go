package alerttest

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb/chunkenc"
	"github.com/prometheus/prometheus/tsdb/chunks"
	"github.com/prometheus/prometheus/util/annotations"
	"github.com/stretchr/testify/require"
)

// testSeriesStore holds time series with one sample per minute, starting at the Unix epoch.
type testSeriesStore []*storage.SeriesEntry

// addSeries adds a series in promtool notation, such as "up 1x10".
func (s *testSeriesStore) addSeries(t *testing.T, text string) {
	t.Helper()
	name, values, err := promqlParser.ParseSeriesDesc(text)
	require.NoError(t, err)
	var samples []chunks.Sample
	for i, v := range values {
		if !v.Omitted {
			samples = append(samples, floatSample{timestampMillis: int64(i) * time.Minute.Milliseconds(), value: v.Value})
		}
	}
	*s = append(*s, storage.NewListSeries(name, samples))
}

// Querier implements storage.Queryable.
func (s testSeriesStore) Querier(int64, int64) (storage.Querier, error) {
	return &storage.MockQuerier{SelectMockFunction: func(_ bool, _ *storage.SelectHints, matchers ...*labels.Matcher) storage.SeriesSet {
		var found []storage.Series
		for _, one := range s {
			if !slices.ContainsFunc(matchers, func(m *labels.Matcher) bool { return !m.Matches(one.Labels().Get(m.Name)) }) {
				found = append(found, one)
			}
		}
		slices.SortFunc(found, func(a, b storage.Series) int { return strings.Compare(a.Labels().String(), b.Labels().String()) })
		return &seriesIterator{remaining: found}
	}}, nil
}

// seriesIterator is a storage.SeriesSet.
type seriesIterator struct{ current, remaining []storage.Series }

func (s *seriesIterator) Next() bool {
	if len(s.remaining) == 0 {
		return false
	}
	s.current, s.remaining = s.remaining[:1], s.remaining[1:]
	return true
}
func (s *seriesIterator) At() storage.Series              { return s.current[0] }
func (*seriesIterator) Err() error                        { return nil }
func (*seriesIterator) Warnings() annotations.Annotations { return nil }

// floatSample implements chunks.Sample for a float value.
type floatSample struct {
	timestampMillis int64
	value           float64
}

func (s floatSample) T() int64                    { return s.timestampMillis }
func (floatSample) ST() int64                     { return 0 }
func (s floatSample) F() float64                  { return s.value }
func (floatSample) H() *histogram.Histogram       { return nil }
func (floatSample) FH() *histogram.FloatHistogram { return nil }
func (floatSample) Type() chunkenc.ValueType      { return chunkenc.ValFloat }
func (s floatSample) Copy() chunks.Sample         { return s }
