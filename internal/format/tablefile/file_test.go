package tablefile

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/tableexport"
)

func schemaOf(t *testing.T, text string) *arrow.Schema {
	schema, err := arrowtext.ParseSchema(text)
	require.NoError(t, err)
	return schema
}

// convert reads data into a table's schema, or an inferred one if table is empty, and exports it.
func convert(t *testing.T, data, table, format string, opts Options) (out, schema string, err error) {
	var target *arrow.Schema
	opts.Infer = table == ""
	if !opts.Infer {
		target = schemaOf(t, table)
		opts.Declared = target.Fields()
	}
	f, err := Open(t.Context(), "in", strings.NewReader(data), opts)
	if err != nil {
		return "", "", err
	}
	defer func() { require.NoError(t, f.Close()) }()
	if opts.Infer {
		if target, err = Schema(f); err != nil {
			return "", "", err
		}
	}
	var b strings.Builder
	w, err := tableexport.New(&b, format, target, tableexport.Options{})
	require.NoError(t, err)
	err = f.Read(target, w.Write)
	require.NoError(t, w.Close())
	return b.String(), arrowtext.FormatFields(target.Fields()), err
}

func gzipped(data string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = io.WriteString(w, data)
	_ = w.Close()
	return b.String()
}

const (
	clean       = "id,name,price,day\n1,Zoë,1234.5,2026-03-04\n2,NA,,2026-03-14\n3,,-0.25,\n"
	cleanSchema = "id int64, name string, price float64, day date"
)

func savedForms() map[string]string {
	replace := func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(clean) }
	little, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(replace(",", "\t"))
	big, _ := unicode.UTF16(unicode.BigEndian, unicode.UseBOM).NewEncoder().String(clean)
	var zipped bytes.Buffer
	archive := zip.NewWriter(&zipped)
	member, _ := archive.Create("a.csv")
	_, _ = io.WriteString(member, clean)
	_ = archive.Close()
	objects := []string{`{"id":1,"name":"Zo\u00eb","price":1234.5,"day":"2026-03-04"}`, `{"day":"2026-03-14","name":"NA","id":2}`, `{"id":3,"price":-0.25,"day":null}`}
	return map[string]string{
		"clean": clean, "byte order mark": byteOrderMark + clean, "UTF-16": little, "UTF-16, big-endian": big,
		"gzip": gzipped(clean), "zip": zipped.String(),
		"CRLF": replace("\n", "\r\n"), "CR": replace("\n", "\r"), "no last line end": strings.TrimSpace(clean),
		"decimal commas": replace("1234.5", "1.234,5", ",", ";", ".", ","), "thousands": replace("1234.5", `"1,234.50"`),
		"separator hint": "sep=|\n" + replace(",", "|"), "padded": replace(",", ", "), "trailing delimiter": replace("\n", ",\n"),
		"blank rows": replace("\n", "\n\n,,,\n  \n"), "title": "Prices\n" + clean, "padded title": "Prices,,,\n,,,\n" + clean,
		"title with commas": "Prices, by day, 2026\n\n" + clean, "title in quotes": "\"Best\" prices\n" + clean,
		"details":    "From:,me\nTo:,you\nYear:,2026\nPage:,1\nOf:,1\n\n" + clean,
		"all quoted": `"` + strings.TrimSuffix(replace(",", `","`, "\n", "\"\n\""), `"`), "NULL": replace("NA,,", "NA,NULL,"),
		"day first": replace("2026-03-04", "04/03/2026", "2026-03-14", "14/03/2026"), "month first": replace("2026-03-04", "3/4/26", "2026-03-14", "3/14/26"),
		"concatenated": replace("\n3", "\nid,name,price,day\n3"),
		"JSON lines":   strings.Join(objects, "\r\n\n"), "JSON array": "[\n" + strings.ReplaceAll(strings.Join(objects, ","), ",", ",\n  ") + "\n]\n",
	}
}

func TestSavedFormsGiveTheRowsOfTheCleanFile(t *testing.T) {
	for name, data := range savedForms() {
		t.Run(name, func(t *testing.T) {
			for _, table := range []string{"", cleanSchema} {
				out, schema, err := convert(t, data, table, "csv", Options{})
				require.NoError(t, err)
				require.Equal(t, []string{clean, cleanSchema}, []string{out, schema})
			}
		})
	}
}

func TestUnusualFilesAreRead(t *testing.T) {
	for _, c := range []struct {
		data, table, want string
		opts              Options
	}{
		{data: "Unit Price ,ID\n2,1\n", table: "id int8, unit_price int8, more bool", want: "id,unit_price,more\n1,2,\n"},
		{data: "a,b\nNA,\"NA\"\n", opts: Options{Nulls: []string{"NA"}}, want: "a,b\n,NA\n"},
		{data: "a\nZo\xeb\n", opts: Options{Encoding: "latin1"}, want: "a\nZoë\n"},
		{data: "a\x00\n\x00\xeb\x00\n\x00", opts: Options{Encoding: "utf-16le"}, want: "a\në\n"},
		{data: "a\n03/04/2026\n", opts: Options{Style: arrowtext.Style{DateOrder: arrowtext.DayFirst}}, want: "a\n2026-04-03\n"},
		{data: "1,x\n", table: "a int8, b string", opts: Options{NoHeader: true}, want: "a,b\n1,x\n"},
		{data: "a,z\n1,2\n", table: "a int8", opts: Options{IgnoreExtra: true}, want: "a\n1\n"},
		{data: "a,b\n,\n", opts: Options{KeepBlankRows: true}, want: "a,b\n,\n"},
		{data: "a,b\n01,1\n", opts: Options{Declared: schemaOf(t, "a int8").Fields()}, want: "a,b\n1,1\n"},
		{data: ",a\n0,x\n1,y\n", want: "column_1,a\n0,x\n1,y\n"},
		{data: "a,,c\nx,y,z\nu,v,w\n", want: "a,column_2,c\nx,y,z\nu,v,w\n"},
		{data: "country,2025,2026\nx,1,2\n", want: "country,2025,2026\nx,1,2\n"},
		{data: "movie tags\na|b\nc|d\n", want: "movie tags\n\"a|b\"\n\"c|d\"\n"},
		{data: "a\tb\n\"Hi\" there\t5\" nail\n", want: "a,b\n\"\"\"Hi\"\" there\",\"5\"\" nail\"\n"},
		{data: "a;b\n1.234;0,5\n", want: "a,b\n1234,0.5\n"},
		{data: `{"a":NaN,"b":"NaN x","c":"7"} {"a":1.234,"c":8}`, want: "a,b,c\nNaN,NaN x,7\n1.234,,8\n"},
		{data: "Report\nname,city\nAnn,Oslo\n", want: "name,city\nAnn,Oslo\n"},
		{data: "Sales report, first quarter\nid,name,n\n1,a,2\n", want: "id,name,n\n1,a,2\n"},
		{data: "note\nhello; world\nso; long\n", want: "note\n\"hello; world\"\n\"so; long\"\n"},
		{data: "level\nINF\nINF\n", want: "level\nINF\nINF\n"},
		{data: "a,b,c\nINF,-inf,NaN\n1,inf,nan\n", want: "a,b,c\nInfinity,-Infinity,NaN\n1.0,Infinity,NaN\n"},
		{data: "a\n90071992547409.93\n12.50\n", want: "a\n90071992547409.93\n12.50\n"},
		{data: "a;b\n100000000000000,09;x\n", want: "a,b\n100000000000000.09,x\n"},
		{data: "a\n0.10000000000000001\n0.30000000000000004\n", want: "a\n0.1\n0.30000000000000004\n"},
		{data: "id\tt\ty\n1\t\"Open\t7\n2\t\"Hi\"\t8\n3\t12\"\t9\n", want: "id,t,y\n1,\"\"\"Open\",7\n2,\"\"\"Hi\"\"\",8\n3,\"12\"\"\",9\n"},
		{data: "id\tt\n1\t\"Open\n2\t\"Hi\"\n3\t\"a\n4\t12\"\n", want: "id,t\n1,\"\"\"Open\"\n2,\"\"\"Hi\"\"\"\n3,\"\"\"a\"\n4,\"12\"\"\"\n"},
		{data: "a\tb\n\"x\ty\"\n", want: "a,b\n\"\"\"x\",\"y\"\"\"\n"},
		{data: "a\tb\n1\t\"two\nlines\"\n", want: "a,b\n1,\"two\nlines\"\n"},
		{data: "a\tb\n1\t\"x\n2\ty\"\n", opts: Options{Quotes: true}, want: "a,b\n1,\"x\n2\ty\"\n"},
		{data: `a,b` + "\n" + `"say \"hi\", \\",C:\new` + "\n", want: "a,b\n" + `"say ""hi"", \",C:\new` + "\n"},
		{data: `a,b` + "\n" + `x\,y\nz,\N` + "\n", want: "a,b\n\"x,y\nz\",\n"},
		{data: `a,b` + "\n" + `"C:\",\t` + "\n", want: "a,b\n" + `C:\,\t` + "\n"},
		{data: "a\tb\n\\N\t\\N\n\\\\N\t1\n", opts: Options{Escapes: EscapesAll}, want: "a,b\n,\"\"\n\\N,1\n"},
		{data: ",a\n0,x\n1,y\n", table: "a string", want: "a\nx\ny\n"},
		{data: "a\n123e4567-e89b-42d3-a456-426614174000\n", table: "a binary(16)", want: "a\n" + `\x12>Eg\xE8\x9BBӤVBf\x14\x17@\x00` + "\n"},
		{
			data: "a,d\n1700000000.25,86400\n-1,0\n2026-01-01,\n", table: "a timestamp(ms, UTC), d date", opts: Options{Style: arrowtext.Style{Epoch: time.Second}},
			want: "a,d\n2023-11-14T22:13:20.25Z,1970-01-02\n1969-12-31T23:59:59Z,1970-01-01\n2026-01-01T00:00:00Z,\n",
		},
		{
			data: "a\n0 days 00:01:30\n-1 days +23:00:00\n2 days\n-26:00:01\nPT90S\n-P1DT1H\n", table: "a duration(s)",
			want: "a\n90s\n-3600s\n172800s\n-93601s\n90s\n-90000s\n",
		},
		{data: "", table: "a int8", want: "a\n"},
	} {
		t.Run(c.data, func(t *testing.T) {
			out, _, err := convert(t, c.data, c.table, "csv", c.opts)
			require.NoError(t, err)
			require.Equal(t, c.want, out)
		})
	}
}

func TestRefusalsNameTheCause(t *testing.T) {
	for data, want := range map[string]string{
		"a\n03/04/2026\n":            `line 2, column "a": "03/04/2026" can be day/month or month/day; set --date-order`,
		"a;b\n1.234;x\n":             "--decimal",
		"a\x00\n\x00x\x00\n\x00":     "has a zero byte; name the file's encoding, as in --encoding utf-16le",
		"a\nx\nZo\xeb\n":             "line 3 is not UTF-8; name the file's encoding, as in --encoding",
		"a,b\n\"x\ny\",2\n3\n":       `line 4, column "b": the row ends after 1 of 2 fields`,
		"a,b\n1,2,3,4\n5,6,7,8\n":    "line 2, column 3: the row has 4 fields",
		"a,b\n1,2\n1,\"x\n":          "line 3, column 2: the quotation mark is never closed",
		"1,Ann\n2,Bob\n":             "--no-header",
		"":                           "empty",
		gzipped(clean)[:60]:          "truncated",
		"{\"a\":1}\n{\"a\":2\n{}\n":  "line 2: invalid JSON",
		`[{"a":1},`:                  "never closed",
		`{"a":1,"a":2}`:              "occurs twice",
		"PAR1\x00 and nothing after": "corrupt, truncated or unsupported parquet",
		`{"a":` + strings.Repeat("[", 99) + strings.Repeat("]", 99) + "}": "nests",
	} {
		_, _, err := convert(t, data, "", "csv", Options{})
		require.ErrorContains(t, err, want, data)
	}
}

func TestRowsThatMayNotBeDataAreReported(t *testing.T) {
	var notes []string
	_, _, err := convert(t, "Cargo list\n\nitem,weight\n,kg\nrope,1\n,\nTotal,1\n", "", "csv", Options{Note: func(s string) { notes = append(notes, s) }})
	require.NoError(t, err)
	require.Regexp(t, `header is on line 3.*line 7 looks like a row of totals.*line 4, column "weight": "kg".*skipped: 1`, strings.Join(notes, " "))
}

func TestDoubtfulReadingsAreReported(t *testing.T) {
	for data, want := range map[string]string{
		"a\tb\n1\t\"x\n2\ty\"\n":      "line 2: a quotation mark is read as text",
		"a,b\n1,\"x\n2,y\"\n":         "line 2: a quoted value holds what looks like further rows",
		"a,b\n1,\"x\\\"y\"\n":         "backslashes are read as escapes",
		"a\n1e3\n90071992547409.93\n": `line 3, column "a": "90071992547409.93" has more digits than a float64 keeps`,
	} {
		var notes string
		_, _, err := convert(t, data, "", "csv", Options{Note: func(s string) { notes += s }})
		require.NoError(t, err)
		require.Contains(t, notes, want)
	}
}

// convertNoting is convert to CSV for a file that can be read. It also returns the notes.
func convertNoting(t *testing.T, data, table string, opts Options) (out, notes string) {
	opts.Note = func(s string) { notes += s + "\n" }
	out, _, err := convert(t, data, table, "csv", opts)
	require.NoError(t, err, data)
	return out, notes
}

func TestARepeatedColumnNameIsNumbered(t *testing.T) {
	for _, c := range []struct{ data, table, want, note string }{
		{"id,name,id,name\n1,oar,7,Ana\n", "", "id,name,id_2,name_2\n1,oar,7,Ana\n", `column 4 repeats the name "name", and is read as "name_2"`},
		{"a,a,A 2,a\n1,2,3,4\n", "", "a,a_3,A 2,a_4\n1,2,3,4\n", `column 2 repeats the name "a", and is read as "a_3"`},
		{"a,a\n1,2\na,a\n3,4\n", "a_2 int8, a int8", "a_2,a\n2,1\n4,3\n", "repetitions of the header were skipped: 1"},
		{"a,a,a,a,a,a,a,a\n1,2,3,4,5,6,7,8\n", "", "a,a_2,a_3,a_4,a_5,a_6,a_7,a_8\n1,2,3,4,5,6,7,8\n", "numbered likewise: 2"},
	} {
		out, notes := convertNoting(t, c.data, c.table, Options{})
		require.Equal(t, c.want, out)
		require.Contains(t, notes, c.note)
	}
	_, _, err := convert(t, "a,a\n1,2\n", "a int8", "csv", Options{})
	require.ErrorContains(t, err, `no column "a_2"`)
}

func TestARepeatedColumnNameOfATypedFileIsNumbered(t *testing.T) {
	for _, format := range []string{"arrow", "parquet"} {
		exported, _, err := convert(t, "first_name,other_name\n1,x\n", "", format, Options{})
		require.NoError(t, err)
		out, notes := convertNoting(t, strings.ReplaceAll(exported, "other_name", "first_name"), "", Options{})
		require.Equal(t, "first_name,first_name_2\n1,x\n", out, format)
		require.Contains(t, notes, `is read as "first_name_2"`)
	}
}

func TestTheCenturyOfATwoDigitYearIsNamedOrGiven(t *testing.T) {
	const people = "name,born\nAna,7/25/85\nBo,3/14/62\nCy,11/30/25\n"
	for _, table := range []string{"", "name string, born date"} {
		out, notes := convertNoting(t, people, table, Options{})
		require.Equal(t, "name,born\nAna,1985-07-25\nBo,2062-03-14\nCy,2025-11-30\n", out)
		require.Contains(t, notes, `line 3, column "born": "3/14/62" is read as a date in 2062`)

		out, notes = convertNoting(t, people, table, Options{Style: arrowtext.Style{FirstYear: 1926}})
		require.Equal(t, "name,born\nAna,1985-07-25\nBo,1962-03-14\nCy,2025-11-30\n", out)
		require.Empty(t, notes)
	}
	_, notes := convertNoting(t, `{"a":[{"born":"14 Mar 62"}]}`, "", Options{})
	require.Contains(t, notes, "a date in 2062")
	for _, data := range []string{"born\n3/14/1962\n", "born\n3/14/62\nunknown\n"} {
		_, notes = convertNoting(t, data, "", Options{})
		require.NotContains(t, notes, "two-digit")
	}
	_, _, err := convert(t, "born\n2/29/00\n", "", "csv", Options{Style: arrowtext.Style{FirstYear: 1900}})
	require.ErrorContains(t, err, "2/29/00", "1900 was no leap year")
}

func TestAQuotationMarkThatIsNeverClosedHoldsBackNoRowsOfTSV(t *testing.T) {
	rows := strings.Repeat("2\t"+strings.Repeat("x", 4000)+"\n", MaxRowBytes/4000)
	s := csvScanner{textBuffer: &textBuffer{r: strings.NewReader("1\t\"open\n" + rows), line: 1}, delimiter: '\t', width: 2, skipStray: true}
	fields, _, err := s.record()
	require.NoError(t, err)
	require.Equal(t, []field{{text: "1"}, {text: `"open`}}, fields)
}

func TestValuesThatNeedAFlagOrAColumnAreRefused(t *testing.T) {
	_, _, err := convert(t, "a\n1700000000\n", "a timestamp", "csv", Options{})
	require.ErrorContains(t, err, "--epoch")
	_, _, err = convert(t, "a\n1700000000000\n", "a timestamp", "csv", Options{Style: arrowtext.Style{Epoch: time.Second}})
	require.ErrorContains(t, err, "out of range")
	_, _, err = convert(t, ",a\nOslo,x\n", "a string", "csv", Options{})
	require.ErrorContains(t, err, `no column "column_1"`, "an index of names is data")
}

func TestLateValuesDecideTheTypeOrEndTheRowsExactly(t *testing.T) {
	good := "a,b\n" + strings.Repeat("1,2\n", 100_000)
	_, schema, err := convert(t, good+"1.5,x\n", "", "arrow", Options{})
	require.NoError(t, err)
	require.Equal(t, "a float64, b string", schema)

	out, _, err := convert(t, good+"1,x\n1,2\n", "a int8, b int8", "csv", Options{})
	require.EqualError(t, err, `in: line 100002, column "b": "x" is not a valid int8`)
	require.True(t, good == out)
}

func TestEveryFormatReadsBackWhatWasExported(t *testing.T) {
	const table = "s string, i uint64, f float64, d decimal(38, 3), b binary, at timestamp(s, UTC), took duration(ms), l list<struct<x int8>>, m map<string, date>"
	const rows = `{"s":" a,\"b\"\r\n","i":18446744073709551615,"f":1.234,"d":12345678901234567890.123,"b":"\\x00\\xFF","at":"1969-12-31T23:59:59Z","took":"5ms","l":[{"x":1},null],"m":{"k":"2026-01-02"}}
{"s":"","i":0,"f":"NaN","d":-0.001,"b":"","at":null,"took":null,"l":[],"m":{}}
{"s":null,"i":null,"f":null,"d":null,"b":null,"at":null,"took":null,"l":null,"m":null}
`
	for _, format := range []string{"csv", "tsv", "jsonl", "parquet", "arrow"} {
		exported, _, err := convert(t, rows, table, format, Options{})
		require.NoError(t, err, format)
		for _, data := range []string{exported, gzipped(exported)} {
			back, _, err := convert(t, data, table, "jsonl", Options{})
			require.NoError(t, err, format)
			require.Equal(t, rows, back, format)
		}
	}
}

func TestNullColumnsAndNullListsOfAFixedSizeAreRead(t *testing.T) {
	const table, rows = "n null, l list<null>, f list<int8, 1>", "n,l,f\n,[null],[1]\n,[],\n,,[2]\n"
	for _, format := range []string{"arrow", "parquet"} {
		exported, _, err := convert(t, rows, table, format, Options{})
		require.NoError(t, err)
		back, _, err := convert(t, exported, table, "csv", Options{})
		require.NoError(t, err)
		require.Equal(t, rows, back)
	}
}

func TestTypedFilesStopAtTheRowThatDoesNotFit(t *testing.T) {
	stream, _, err := convert(t, "A,b\n1,1\n2,300\n300,3\n", "", "arrow", Options{})
	require.NoError(t, err)
	out, _, err := convert(t, stream, "a int8, b int8", "csv", Options{})
	require.EqualError(t, err, `in: row 2, column "b": "300" is out of range for int8`)
	require.Equal(t, "a,b\n1,1\n", out)

	_, _, err = convert(t, stream[:len(stream)-20], "", "csv", Options{})
	require.ErrorContains(t, err, "truncated")
	_, _, err = convert(t, stream+stream, "", "csv", Options{})
	require.ErrorContains(t, err, "more data follows")
}

func TestSchemaCoversAllFiles(t *testing.T) {
	var files []*File
	for _, data := range []string{"a,b,c\n1,NA,1\n", `{"A":1.5,"b":true,"c":"x","d":{"e":[]}}`} {
		f, err := Open(t.Context(), "in", strings.NewReader(data), Options{Infer: true})
		require.NoError(t, err)
		defer func() { _ = f.Close() }()
		files = append(files, f)
	}
	schema, err := Schema(files...)
	require.NoError(t, err)
	require.Equal(t, "a float64, b bool, c string, d struct<e list<string>>", arrowtext.FormatFields(schema.Fields()))
}

func TestRowsOfAnOpenPipeAreDeliveredAsTheyArrive(t *testing.T) {
	for first, parts := range map[string][]string{
		`{"a":1,"b":null}`: {"a,b\n1,\n2", "2,3\n"}, `{"a":1}`: {"{\"a\":1}\n{\"a\":2", "2,\"B\":3}\n"},
	} {
		synctest.Test(t, func(t *testing.T) {
			target := schemaOf(t, "a int8, b int8")
			r, w := io.Pipe()
			delivered := make(chan struct{})
			go func() {
				for _, part := range parts {
					_, _ = io.WriteString(w, part)
					<-delivered
				}
				_ = w.Close()
			}()
			f, err := Open(t.Context(), "in", r, Options{Declared: target.Fields()})
			require.NoError(t, err)
			var rows []byte
			require.NoError(t, f.Read(target, func(batch arrow.RecordBatch) error {
				rows = arrowtext.AppendJSONRow(rows, f.Present(batch), 0)
				delivered <- struct{}{}
				return nil
			}))
			require.Equal(t, first+`{"a":22,"b":3}`, string(rows))
			require.NoError(t, f.Close())
		})
	}
}

func TestAPipeIsCheckedLikeAFileUnlessItPausesOrLastsTooLong(t *testing.T) {
	lines := strings.Repeat(strings.Repeat("x", 1000)+",1\n", 300) // more than steadyBytes
	for name, c := range map[string]struct {
		parts     int
		pause     time.Duration
		isChecked bool
	}{
		"larger than the sample": {parts: 20, isChecked: true},
		"slow but steady":        {parts: 6, pause: 700 * time.Millisecond, isChecked: true},
		"pausing":                {parts: 2, pause: 3 * sampleTime},
		"without an end":         {parts: 70, pause: 990 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			target := schemaOf(t, "a string, b int8")
			r, w := io.Pipe()
			go func() {
				_, _ = io.WriteString(w, "a,b\n")
				for range c.parts {
					_, _ = io.WriteString(w, lines)
					<-time.After(c.pause)
				}
				_, _ = io.WriteString(w, "x,oops\n")
				_ = w.Close()
			}()
			f, err := Open(t.Context(), "in", r, Options{Declared: target.Fields()})
			require.NoError(t, err, name)
			var rows int64
			count := func(batch arrow.RecordBatch) error {
				rows += batch.NumRows()
				return nil
			}
			_, err = f.Check(target, 0, count)
			require.Equal(t, c.isChecked, err != nil, name)
			if err == nil {
				err = f.Read(target, count)
				require.EqualValues(t, 300*c.parts, rows, name)
			}
			require.ErrorContains(t, err, "oops", name)
			require.NoError(t, f.Close())
		})
	}
}

func FuzzRecordsDoNotDependOnReadSizes(f *testing.F) {
	f.Add("a,\"b\"\"\r\n\" ,c\r\n\r\"\"\n\"x\"y", byte(','))
	f.Add("\"a\"b\t\"c\n", byte('\t'))
	f.Fuzz(func(t *testing.T, data string, delimiter byte) {
		scan := func(r io.Reader) (all []any) {
			s := csvScanner{textBuffer: &textBuffer{r: r, line: 1}, delimiter: delimiter}
			for {
				fields, line, err := s.record()
				all = append(all, append([]field{}, fields...), line)
				if err != nil {
					return append(all, err.Error())
				}
			}
		}
		require.Equal(t, scan(strings.NewReader(data)), scan(iotest.OneByteReader(strings.NewReader(data))))
	})
}

func FuzzAFileFitsItsInferredSchema(f *testing.F) {
	for name, data := range savedForms() {
		f.Add(data, strings.HasPrefix(name, "JSON"))
	}
	f.Fuzz(func(t *testing.T, data string, json bool) {
		opts := Options{Format: "csv"}
		if json {
			opts.Format = "jsonl"
		}
		if _, schema, err := convert(t, data, "", "jsonl", opts); schema != "" && err != nil {
			require.ErrorContains(t, err, "occurs twice")
		}
	})
}

func TestAnObjectThatLacksAColumnWithAComputedDefaultIsRefused(t *testing.T) {
	read := func(data string, key ...string) error {
		fields := schemaOf(t, "id int64, n int64, _change string").Fields()
		fields[1] = arrowcast.WithDefault(fields[1], arrowcast.Default{IsUnsupported: true})
		f, err := Open(t.Context(), "in", strings.NewReader(`{"id":1,"n":1}`+"\n"+data), Options{Declared: fields[:2], Key: key})
		require.NoError(t, err)
		defer func() { require.NoError(t, f.Close()) }()
		return f.Read(arrow.NewSchema(fields, nil), func(arrow.RecordBatch) error { return nil })
	}
	require.ErrorContains(t, read(`{"id":2}`), `line 2 lacks "n"`)
	require.ErrorContains(t, read(`{"id":2}`, "id"), `line 2 lacks "n"`)
	require.NoError(t, read(`{"id":2,"n":null}`))
	require.NoError(t, read(`{"id":2,"_change":"-D"}`, "id"))
}

func TestAnObjectThatLacksAColumnGetsItsDefault(t *testing.T) {
	fields := schemaOf(t, "id int64, n int64").Fields()
	fields[1] = arrowcast.WithDefault(fields[1], arrowcast.Default{JSON: "7"})
	f, err := Open(t.Context(), "in", strings.NewReader(`{"id":1}`+"\n"+`{"id":2,"n":null}`+"\n"+`{"id":3}`), Options{Declared: fields})
	require.NoError(t, err)
	defer func() { require.NoError(t, f.Close()) }()
	var lines []string
	require.NoError(t, f.Read(arrow.NewSchema(fields, nil), func(rows arrow.RecordBatch) error {
		lines = append(lines, arrowtest.Lines(rows)...)
		return nil
	}))
	require.Equal(t, []string{"[1,7]", "[2,null]", "[3,7]"}, lines)
}

func TestGuessedAndClearedValuesAreNoted(t *testing.T) {
	for data, want := range map[string]string{
		"id\tn\n1\t1.234\n":                      `"1.234" is read with "." as the decimal mark`,
		"id;n\n1;1,234\n":                        `"1,234" is read with "," as the decimal mark`,
		"id,n\n1,\"1,234\"\n":                    `"1,234" is read with "." as the decimal mark`,
		"id,n\n1,1.234\n":                        "",
		"id\tn\n1\t1.234\n2\t1.5\n":              "",
		"id,day\n1,03.04.2026\n":                 "with the day first",
		"id,day\n1,03.04.2026\n2,13.04.2026\n":   "",
		`{"id":1} {"id":2,"n":1} {"id":3}`:       `line 1 lacks "n"`,
		`{"id":1,"n":1} {"id":2}`:                "--patch",
		`{"id":1,"n":1} {"id":2,"n":null}`:       "",
		`{"id":1,"n":1} {"id":2,"_change":"-D"}`: "",
	} {
		var notes []string
		opts := Options{Key: []string{"id"}, Note: func(text string) { notes = append(notes, text) }}
		_, _, err := convert(t, data, "id int64, n float64, day date, _change string", "csv", opts)
		require.NoError(t, err)
		require.Len(t, notes, min(len(want), 1), data)
		require.Contains(t, strings.Join(notes, ""), want)
	}
}
