package protocol

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"
)

func TestEveryCounterIsAdded(t *testing.T) {
	var one, want Counted
	for i, field := range reflect.VisibleFields(reflect.TypeFor[Counted]()) {
		if !field.Anonymous {
			reflect.ValueOf(&one).Elem().FieldByIndex(field.Index).SetInt(int64(i + 1))
			reflect.ValueOf(&want).Elem().FieldByIndex(field.Index).SetInt(int64(2 * (i + 1)))
		}
	}
	one.Add(one)
	require.Equal(t, want, one)
}

func TestEveryOptionOfAnAlterationCountsAsAChange(t *testing.T) {
	require.False(t, Alteration{Drop: []string{"a"}, Buckets: 2}.ChangesOptions())
	for field := range reflect.TypeFor[Alteration]().Fields() {
		if field.Type.Kind() == reflect.Pointer {
			var a Alteration
			reflect.ValueOf(&a).Elem().FieldByIndex(field.Index).Set(reflect.New(field.Type.Elem()))
			require.True(t, a.ChangesOptions(), field.Name)
		}
	}
}

func TestNames(t *testing.T) {
	require.Equal(t, DefaultDatabase+".trips", FullName("trips"))
	database, table := SplitName("kafka.orders.eu")
	require.Equal(t, []string{"kafka", "orders.eu"}, []string{database, table})
	require.Equal(t, "7/-/2", Bucket{Table: 7, Bucket: 2}.String())
	require.Equal(t, "7/0/2", Bucket{Table: 7, Partition: new(int64(0)), Bucket: 2}.String())
	require.Equal(t, "orders-2", Bucket{Topic: "orders", Bucket: 2}.String())
}

func TestASchemaTravelsAsAnArrowMessage(t *testing.T) {
	for _, schema := range []*arrow.Schema{nil, arrow.NewSchema([]arrow.Field{{Name: "id", Type: arrow.PrimitiveTypes.Int64}}, nil)} {
		text, err := json.Marshal(Schema{schema})
		require.NoError(t, err)
		var got Schema
		require.NoError(t, json.Unmarshal(text, &got))
		require.True(t, schema.Equal(got.Schema))
	}
	require.Error(t, json.Unmarshal([]byte(`"bm90IEFycm93"`), new(Schema)))
}

func TestAddedPatternsFollowThoseThatAreSet(t *testing.T) {
	current := CaptureSpec{Tables: []string{"*"}, Text: []string{"b.x", "a.x"}}
	body := AlterCapture{Text: []string{"b.x", "c.x"}}
	require.Equal(t, body, body.Replacing(current))
	body.Add = true
	require.Equal(t, AlterCapture{Text: []string{"a.x", "b.x", "c.x"}}, body.Replacing(current))
	require.Equal(t, []string{"b.x", "a.x"}, current.Text)
}
