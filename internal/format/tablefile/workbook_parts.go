package tablefile

import (
	"archive/zip"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/url"
	"path"
	"strings"
)

const (
	usualWorkbookPart = "xl/workbook.xml"
	// maxStreamedPartBytes bounds a sheet and the shared strings, and maxDecodedPartBytes the parts that are held in memory.
	maxStreamedPartBytes = 16 << 30
	maxDecodedPartBytes  = 256 << 20
	maxXMLDepth          = 256
)

// packageParts are the files of a workbook's zip archive, by partName.
type packageParts map[string]*zip.File

// partName ignores case, as the format does, and takes the backslashes that some Windows programs write.
func partName(name string) string { return strings.ToLower(strings.ReplaceAll(name, `\`, "/")) }

func partsOf(archive *zip.Reader) packageParts {
	parts := packageParts{}
	for _, f := range archive.File {
		parts[partName(f.Name)] = f
	}
	return parts
}

// relationship links a part to another. Only these links say where a part is; the usual names are no rule.
type relationship struct {
	ID     string `xml:"Id,attr"`
	Type   string `xml:",attr"`
	Target string `xml:",attr"` // a partName, once relationships has returned it
}

// is compares the last element of the type, since strict workbooks have another prefix.
func (r relationship) is(kind string) bool { return path.Base(r.Type) == kind }

// relationships returns the links from a part, or for "" those from the package itself.
func (p packageParts) relationships(from string) ([]relationship, error) {
	folder, file := path.Split(from)
	name := folder + "_rels/" + file + ".rels"
	if p[name] == nil {
		return nil, nil
	}
	var links struct {
		All []relationship `xml:"Relationship"`
	}
	if err := p.decode(name, &links); err != nil {
		return nil, err
	}
	for i, link := range links.All {
		target, absolute := strings.CutPrefix(partName(link.Target), "/")
		if !absolute {
			target = path.Join(folder, target)
		}
		if unescaped, err := url.PathUnescape(target); err == nil && p[target] == nil {
			target = partName(unescaped)
		}
		links.All[i].Target = target
	}
	return links.All, nil
}

// targetOf returns the part that the first link of a kind names, or else its usual name.
func targetOf(links []relationship, kind, usual string) string {
	for _, link := range links {
		if link.is(kind) {
			return link.Target
		}
	}
	return usual
}

// mainPart returns the name of the part that lists the sheets.
func (p packageParts) mainPart() (string, error) {
	links, err := p.relationships("")
	return targetOf(links, "officeDocument", usualWorkbookPart), err
}

// isWorkbook tells a workbook from other zip archives, documents and presentations included.
func (p packageParts) isWorkbook() bool {
	if p[usualWorkbookPart] != nil {
		return true
	}
	name, err := p.mainPart()
	var root struct{ XMLName xml.Name }
	return err == nil && p.decode(name, &root) == nil && root.XMLName.Local == "workbook"
}

// open returns a part of at most so many bytes. Package zip fails a read beyond the size that the archive declares.
func (p packageParts) open(name string, maxBytes uint64) (io.ReadCloser, error) {
	part := p[name]
	if part == nil {
		return nil, fmt.Errorf("%s is missing", name)
	}
	if part.UncompressedSize64 > maxBytes {
		return nil, fmt.Errorf("%s has more than %d MiB; save the sheet as CSV", name, maxBytes>>20)
	}
	return part.Open()
}

func (p packageParts) decode(name string, into any) error {
	r, err := p.open(name, maxDecodedPartBytes)
	if err != nil {
		return err
	}
	if err := errors.Join(xml.NewTokenDecoder(newXMLStream(r)).Decode(into), r.Close()); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// xmlStream reads tokens in bounded memory. Package xml limits neither the size of a token nor their nesting.
type xmlStream struct {
	decoder *xml.Decoder
	input   io.LimitedReader
	depth   int
}

func newXMLStream(r io.Reader) *xmlStream {
	s := &xmlStream{input: io.LimitedReader{R: r}}
	s.decoder = xml.NewDecoder(&s.input)
	return s
}

// Token implements xml.TokenReader.
func (s *xmlStream) Token() (xml.Token, error) {
	s.input.N = MaxRowBytes
	token, err := s.decoder.Token()
	if s.input.N == 0 {
		return nil, fmt.Errorf("a value has more than %d MiB", MaxRowBytes>>20)
	}
	switch token.(type) {
	case xml.StartElement:
		s.depth++
	case xml.EndElement:
		s.depth--
	}
	if s.depth > maxXMLDepth {
		return nil, fmt.Errorf("the XML has more than %d levels", maxXMLDepth)
	}
	return token, err
}

// text reads to the end of the element that has just begun, and returns the characters of those elements in it, or of itself,
// that have a name. It leaves out phonetic guides, which a spreadsheet shows above Japanese text.
func (s *xmlStream) text(begun xml.StartElement, name string) (string, error) {
	var text strings.Builder
	wanted := begun.Name.Local == name
	phonetic := false
	for end := s.depth - 1; s.depth > end; {
		token, err := s.Token()
		if err != nil {
			return "", err
		}
		switch t := token.(type) {
		case xml.StartElement:
			phonetic = phonetic || t.Name.Local == "rPh"
			wanted = t.Name.Local == name && !phonetic
		case xml.EndElement:
			phonetic = phonetic && t.Name.Local != "rPh"
			wanted = false
		case xml.CharData:
			if wanted {
				text.Write(t)
			}
		}
		if text.Len() > MaxRowBytes {
			return "", fmt.Errorf("a value has more than %d MiB", MaxRowBytes>>20)
		}
	}
	return unescapeText(text.String()), nil
}
