package conventions_test

import (
	"go/ast"
	"io/fs"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// Links between pages point to existing files and headings.
func TestLinksResolve(t *testing.T) {
	for _, name := range pages(t) {
		for _, link := range captures(`\]\(([^)\s]+)\)`, read(t, name)) {
			switch {
			case strings.Contains(link, "://"):
			case strings.HasPrefix(link, "#"):
				checkLink(t, name, name+link)
			default:
				checkLink(t, name, path.Join(path.Dir(name), link))
			}
		}
	}
}

// Comments, messages, alerts and scripts name a page by its path from the root.
func TestPagesNamedInAnyFileExist(t *testing.T) {
	page := regexp.MustCompile(`\b(docs/[\w/-]*\w(\.\w+)?|(SECURITY|UPGRADING|CONTRIBUTING|CHANGELOG)\.md)(#[\w-]+)?`)
	walk(t, ".", true, func(name string) {
		if text := read(t, name); strings.Contains(text, "docs/") || strings.Contains(text, ".md") {
			for _, link := range page.FindAllString(text, -1) {
				checkLink(t, name, link)
			}
		}
	})
}

// docLink matches a name in brackets, as go doc links it: with a package, a type, or both before it.
var docLink = regexp.MustCompile(`(?:^|[\s(])\[\*?((?:\w+\.){0,2}[A-Za-z]\w\w+)\](?:$|[\s.,;:)'])`)

// A name in brackets is declared in the package of the comment, or in the package of this module that it names.
func TestNamesInCommentsExist(t *testing.T) {
	var files []source
	declared, packages := map[string]bool{}, map[string]bool{}
	walk(t, ".", true, func(name string) {
		if strings.HasSuffix(name, ".go") {
			s, pkg := parseFile(t, name), shortName(path.Dir(name))
			files, packages[pkg] = append(files, s), true
			for _, declaration := range declarations(s) {
				declared[pkg+"."+declaration] = true
			}
		}
	})
	for _, s := range files {
		for _, group := range s.Comments {
			for _, match := range docLink.FindAllStringSubmatch(group.Text(), -1) {
				link, pkg := match[1], shortName(path.Dir(s.name))
				first, _, isQualified := strings.Cut(link, ".")
				isForeign := isQualified && !ast.IsExported(first) && !packages[first] && !declared[pkg+"."+first]
				assert.True(t, isForeign || packages[link] || declared[link] || declared[pkg+"."+link], "%s: [%s] does not exist", s.at(group), link)
			}
		}
	}
}

// declarations returns the names that a file declares, with methods and fields as Type.Name.
func declarations(s source) (names []string) {
	ast.Inspect(s.File, func(node ast.Node) bool {
		switch n := node.(type) {
		case *ast.FuncDecl:
			if n.Recv == nil {
				names = append(names, n.Name.Name)
			} else {
				names = append(names, receiver(n)+"."+n.Name.Name)
			}
			return false
		case *ast.ValueSpec:
			for _, name := range n.Names {
				names = append(names, name.Name)
			}
		case *ast.TypeSpec:
			names = append(names, n.Name.Name)
			ast.Inspect(n.Type, func(node ast.Node) bool {
				if field, ok := node.(*ast.Field); ok {
					for _, name := range field.Names {
						names = append(names, n.Name.Name+"."+name.Name)
					}
				}
				return true
			})
		}
		return true
	})
	return names
}

// checkLink checks a path from the root, with or without an anchor.
func checkLink(t *testing.T, from, link string) {
	file, anchor, _ := strings.Cut(link, "#")
	_, err := fs.Stat(project, file)
	if assert.NoError(t, err, "%s links to %s", from, link) && anchor != "" && strings.HasSuffix(file, ".md") {
		assert.Contains(t, anchors(read(t, file)), anchor, "%s links to %s", from, link)
	}
}

var notInAnchor = regexp.MustCompile(`[^\p{L}\p{N}_-]`)

// anchors returns the link anchors of the headings in a Markdown file.
func anchors(markdown string) (names []string) {
	for _, heading := range captures(`(?m)^#+ (.*)`, markdown) {
		name := strings.ReplaceAll(strings.ToLower(heading), " ", "-")
		names = append(names, notInAnchor.ReplaceAllString(name, ""))
	}
	return names
}
