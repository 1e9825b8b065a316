package tablefile

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/xuri/excelize/v2"
)

// workbookOf returns a workbook whose first sheet has the rows, after edit has changed it.
func workbookOf(t *testing.T, rows [][]any, edit func(*excelize.File)) string {
	f := excelize.NewFile()
	for i, row := range rows {
		require.NoError(t, f.SetSheetRow("Sheet1", fmt.Sprint("A", i+1), &row))
	}
	edit(f)
	out, err := f.WriteToBuffer()
	require.NoError(t, err)
	require.NoError(t, f.Close())
	return out.String()
}

func TestCellsKeepTheirValuesWhateverTheirFormat(t *testing.T) {
	data := workbookOf(t, [][]any{
		{"Prices"}, {},
		{"code", "zip", "price", "ok", "day", "at", "time", "took", "note"},
		{"007", 1067, 1234.567, true, 46085, time.Date(2026, 3, 4, 0, 0, 0, 0, time.UTC), 0.5, 1.5, "a\tb\n\"\\N\""},
		{"8", 10115, 1e-7, false, 59, time.Date(2026, 3, 4, 22, 30, 15, 0, time.UTC), 0.25, 0.5},
	}, func(f *excelize.File) {
		for column, code := range map[string]string{"B": "00000", "C": `#,##0.0 "days"`, "E": "dd/mm/yy", "G": "h:mm AM/PM", "H": "[h]:mm"} {
			style, err := f.NewStyle(&excelize.Style{CustomNumFmt: &code})
			require.NoError(t, err)
			require.NoError(t, f.SetCellStyle("Sheet1", column+"4", column+"5", style))
		}
	})
	out, schema, err := convert(t, data, "", "csv", Options{})
	require.NoError(t, err)
	require.Equal(t, "code string, zip string, price float64, ok bool, day date, at timestamp(us), time time(us), took string, note string", schema)
	require.Equal(t, `code,zip,price,ok,day,at,time,took,note
007,01067,1234.567,true,2026-03-04,2026-03-04T00:00:00,12:00:00.000000,36:00:00,"a	b
""\N"""
8,10115,1e-07,false,1900-02-28,2026-03-04T22:30:15,06:00:00.000000,12:00:00,
`, out)
	_, _, err = convert(t, data, "zip int16, price int8", "csv", Options{IgnoreExtra: true})
	require.ErrorContains(t, err, `line 4, column "price"`)
}

func TestDecimalCommasInTextCellsLeaveNumberCellsAlone(t *testing.T) {
	data := workbookOf(t, [][]any{{"a", "b", "c"}, {"1.234,5", 1.234, `\#1`}, {2.125, 2, "x"}}, func(*excelize.File) {})
	out, _, err := convert(t, data, "", "csv", Options{})
	require.NoError(t, err)
	require.Equal(t, "a,b,c\n1234.5,1.234,\\#1\n2.125,2.0,x\n", out)
}

func TestAComputedAmountFitsADecimalColumn(t *testing.T) {
	data := workbookOf(t, [][]any{{"a", "b"}}, func(f *excelize.File) {
		for _, cell := range []string{"A2", "B2"} {
			require.NoError(t, f.SetCellFloat("Sheet1", cell, 3.3000000000000003, 16, 64))
		}
	})
	out, _, err := convert(t, data, "a decimal(9, 2), b float64", "csv", Options{})
	require.NoError(t, err)
	require.Equal(t, "a,b\n3.30,3.3000000000000003\n", out)
}

func TestATimeThatLosesMicrosecondsIsNoted(t *testing.T) {
	for days, isNoted := range map[float64]bool{46085.5 + 0.0004/86400: true, 46085.3333333333: false, 46085.5 + 0.001/86400: false} {
		data := workbookOf(t, [][]any{{"at"}, {days}}, func(f *excelize.File) {
			style, err := f.NewStyle(&excelize.Style{NumFmt: 22})
			require.NoError(t, err)
			require.NoError(t, f.SetCellStyle("Sheet1", "A2", "A2", style))
		})
		var notes string
		_, _, err := convert(t, data, "", "csv", Options{Note: func(s string) { notes += s }})
		require.NoError(t, err)
		require.Equal(t, isNoted, strings.Contains(notes, "cell A2, are rounded"), days)
	}
}

func TestASheetIsChosenAndWhatIsLeftOutIsReported(t *testing.T) {
	data := workbookOf(t, nil, func(f *excelize.File) {
		for _, name := range []string{"Hidden", "March", "April"} {
			_, err := f.NewSheet(name)
			require.NoError(t, err)
			require.NoError(t, f.SetSheetCol(name, "B2", &[]any{"month", name}))
		}
		require.NoError(t, f.SetSheetVisible("Hidden", false))
		require.NoError(t, f.SetCellFormula("March", "A3", "1+1"))
		require.NoError(t, f.MergeCell("March", "B3", "B4"))
	})
	for sheet, want := range map[string]string{"": "March", "april": "April", "2": "Hidden"} {
		var notes string
		out, _, err := convert(t, data, "", "csv", Options{Sheet: sheet, Note: func(s string) { notes += s }})
		require.NoError(t, err)
		require.Equal(t, "month\n"+want+"\n", out)
		if sheet == "" {
			require.Regexp(t, `"B3:B4".*only the sheet "March" is read`, notes)
		}
	}
	_, _, err := convert(t, data, "", "csv", Options{Sheet: "May"})
	require.ErrorContains(t, err, `"March", "April"`)
}

func TestADamagedSheetIsRefusedAndAMissingResultReported(t *testing.T) {
	data := workbookOf(t, [][]any{{"a", "b"}, {1, 2}, {3, 4}}, func(*excelize.File) {})
	edited := func(edit func(string) string) string {
		return repacked(t, data, func(name, content string) (string, string) {
			if strings.HasSuffix(name, "sheet1.xml") {
				return name, edit(content)
			}
			return name, content
		})
	}
	_, _, err := convert(t, edited(func(s string) string { return strings.Split(s, `<row r="3"`)[0] }), "", "csv", Options{})
	require.ErrorContains(t, err, "unexpected EOF")

	var notes string
	out, _, err := convert(t, edited(strings.NewReplacer("<v>4</v>", "<f>A3+1</f>").Replace), "", "csv", Options{Note: func(s string) { notes += s }})
	require.NoError(t, err)
	require.Equal(t, "a,b\n1,2\n3,\n", out)
	require.Contains(t, notes, "cell B3")
}

// repacked returns a workbook with other names or contents of its parts.
func repacked(t testing.TB, data string, edit func(name, content string) (string, string)) string {
	archive, err := zip.NewReader(strings.NewReader(data), int64(len(data)))
	require.NoError(t, err)
	var out bytes.Buffer
	w := zip.NewWriter(&out)
	for _, f := range archive.File {
		r, _ := f.Open()
		stored, _ := io.ReadAll(r)
		name, content := edit(f.Name, string(stored))
		part, _ := w.Create(name)
		_, _ = io.WriteString(part, content)
	}
	require.NoError(t, w.Close())
	return out.String()
}

// replaced makes replacements in the names and contents of all parts.
func replaced(t testing.TB, data string, pairs ...string) string {
	replacer := strings.NewReplacer(pairs...)
	return repacked(t, data, func(name, content string) (string, string) { return replacer.Replace(name), replacer.Replace(content) })
}

func TestPartsAreFoundByTheirRelationships(t *testing.T) {
	data := workbookOf(t, [][]any{{"item", "day"}, {"oar", time.Date(2026, 3, 4, 12, 0, 0, 0, time.UTC)}}, func(*excelize.File) {})
	data = replaced(t, data, "xl/", "book/", "workbook.xml", "workbook2.xml", "styles.xml", "looks.xml", "sharedStrings.xml", "Texts.xml")
	out, _, err := convert(t, data, "", "csv", Options{})
	require.NoError(t, err)
	require.Equal(t, "item,day\noar,2026-03-04T12:00:00\n", out)

	out, _, err = convert(t, replaced(t, data, `date1904="false"`, "", "<workbookPr ", `<workbookPr date1904="1" `), "", "csv", Options{})
	require.NoError(t, err)
	require.Equal(t, "item,day\noar,2030-03-05T12:00:00\n", out)
}

func TestTheTotalsRowOfATableIsLeftOut(t *testing.T) {
	data := workbookOf(t, [][]any{{"item", "price"}, {"oar", 10}, {"rope", 5}, {nil, 15}}, func(f *excelize.File) {
		require.NoError(t, f.AddTable("Sheet1", &excelize.Table{Name: "Sales", Range: "A1:B4"}))
	})
	out, _, err := convert(t, data, "", "csv", Options{})
	require.NoError(t, err)
	require.Equal(t, "item,price\noar,10\nrope,5\n,15\n", out, "this table has no totals")

	var notes string
	data = replaced(t, data, `displayName="Sales"`, `displayName="Sales" totalsRowCount="1"`)
	out, _, err = convert(t, data, "", "csv", Options{Note: func(s string) { notes += s }})
	require.NoError(t, err)
	require.Equal(t, "item,price\noar,10\nrope,5\n", out)
	require.Contains(t, notes, `row 4 has the totals of the table "Sales"`)
}

func TestTextIsReadAsASpreadsheetShowsIt(t *testing.T) {
	data := workbookOf(t, [][]any{{"a", "b"}, {"shared", 7}}, func(*excelize.File) {})
	for stored, want := range map[string]string{
		"<r><rPr><b/></rPr><t>bo</t></r>\n <r><t>ld</t></r>": "bold",
		`<t>東京</t><rPh sb="0" eb="2"><t>トウキョウ</t></rPh>`:     "東京",
		"<t>_x0041__xD83D__xDE00_ _x005F_x0042_ &lt;</t>":    "A😀 _x0042_ <",
	} {
		both := replaced(t, data, "<t>shared</t>", stored, `<c r="B2"><v>7</v>`, `<c r="B2" t="inlineStr"><is>`+stored+"</is>")
		out, _, err := convert(t, both, "", "csv", Options{})
		require.NoError(t, err)
		require.Equal(t, "a,b\n"+want+","+want+"\n", out)
	}
}

func TestCellsThatCannotBeReadAreRefused(t *testing.T) {
	data := workbookOf(t, [][]any{{"a", "b"}, {1, 7}}, func(*excelize.File) {})
	for cell, want := range map[string]string{
		`<c r="B2" t="s"><v>2</v>`:                 `row 2: the workbook has no shared text "2"`,
		`<c r="XFE2"><v>2</v>`:                     "out of order",
		`<c r="B2">` + strings.Repeat("<x>", 1000): "more than 256 levels",
	} {
		_, _, err := convert(t, replaced(t, data, `<c r="B2"><v>7</v>`, cell), "", "csv", Options{})
		require.ErrorContains(t, err, want)
	}
}

func FuzzSheet(f *testing.F) {
	f.Add(`<worksheet><sheetData><row r="2"><c r="B2" t="s"><v>0</v></c><c t="inlineStr"><is><t>_x0041_</t></is></c></row></sheetData></worksheet>`)
	f.Fuzz(func(t *testing.T, sheet string) {
		shared := &sharedStrings{text: strings.NewReader("ab"), ends: []int64{1, 2}}
		scanner := cellScanner{stream: newXMLStream(strings.NewReader(sheet)), strings: shared}
		for scanner.next() == nil {
			require.LessOrEqual(t, len(scanner.cells), maxSheetColumns)
			require.LessOrEqual(t, scanner.row, maxSheetRows)
		}
	})
}
