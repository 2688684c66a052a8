package latchd_test

import (
	"fmt"
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path"
	"path/filepath"
	"sort"
	"strconv"
	"strings"
	"testing"
)

// The file has the public API of all releases, and never loses a line. Each line is a fact on which a program may
// rely. A removal or a change takes a fact away, and an addition only adds facts.
const releasedFacts = "testdata/released.txt"

// With LATCHD_WRITE_API=file, the test first writes the facts of this package into that file.
func TestTheReleasedAPIIsStillThere(t *testing.T) {
	facts := map[string]bool{}
	for _, folder := range []string{".", "latchdv1", "latchdtest"} {
		found, err := build.ImportDir(folder, 0)
		if err != nil {
			t.Fatal(err)
		}
		sources := map[string]any{}
		for _, name := range found.GoFiles {
			sources[filepath.Join(folder, name)] = nil
		}
		for _, fact := range apiFacts(t, sources) {
			facts[found.Name+"."+fact] = true
		}
	}
	if file := os.Getenv("LATCHD_WRITE_API"); file != "" {
		var lines []string
		for fact := range facts {
			lines = append(lines, fact+"\n")
		}
		sort.Strings(lines)
		if err := os.WriteFile(file, []byte(strings.Join(lines, "")), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	released, err := os.ReadFile(releasedFacts)
	if err != nil {
		t.Fatal(err)
	}
	for _, fact := range strings.Split(strings.TrimSpace(string(released)), "\n") {
		if !facts[fact] {
			t.Errorf("the API has lost this fact: %s", fact)
		}
	}
}

func TestOnlyAChangeOfTheAPITakesAFactAway(t *testing.T) {
	const before = `package p
		import ("time"; "example.org/far")
		const Word = "word"
		var Limit = time.Second
		type Pair struct { Left int; hidden int }
		type Doer interface { Do() }
		func (p Pair) Sum(extra far.Number) int
		func Make(all ...string) (*Pair, error)`
	for _, change := range []struct {
		old, new string
		breaks   bool
	}{
		{`"word"`, `"other"`, true},
		{"const Word", "const Word string", true},
		{"time.Second", "1", true},
		{"Left int", "Left int64", true},
		{"hidden int", "hidden []int", true},
		{"Do()", "Do(int)", true},
		{"(p Pair)", "(p *Pair)", true},
		{"far.Number", "far.Text", true},
		{"...string", "[]string", true},
		{"func Make", "func build", true},
		{"all ...", "names ...", false},
		{"hidden int", "hidden, more, Right int", false},
		{"func Make", "func New(); func Make", false},
	} {
		after := map[string]bool{}
		for _, fact := range apiFacts(t, map[string]any{"p.go": strings.Replace(before, change.old, change.new, 1)}) {
			after[fact] = true
		}
		breaks := false
		for _, fact := range apiFacts(t, map[string]any{"p.go": before}) {
			breaks = breaks || !after[fact]
		}
		if breaks != change.breaks {
			t.Errorf("%q in the place of %q takes a fact away: got %v, want %v", change.new, change.old, breaks, !breaks)
		}
	}
}

// apiFacts describes the exported names of a package. A nil source is read from its file.
func apiFacts(t *testing.T, sources map[string]any) (facts []string) {
	positions, imports := token.NewFileSet(), apiImports{}
	var files []*ast.File
	for name, source := range sources {
		file, err := parser.ParseFile(positions, name, source, 0)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
		imports.add(file)
	}
	// The compiler has judged the code. Errors here come from the stand-ins of other modules.
	config := types.Config{Importer: imports, IgnoreFuncBodies: true, Error: func(error) {}}
	checked, _ := config.Check("", positions, files, nil)
	say := func(format string, parts ...any) { facts = append(facts, fmt.Sprintf(format, parts...)) }
	for _, name := range checked.Scope().Names() {
		if !token.IsExported(name) {
			continue
		}
		switch object := checked.Scope().Lookup(name).(type) {
		case *types.Const:
			say("%s is the %s %s", name, apiText(object.Type()), object.Val().ExactString())
		case *types.Var:
			say("%s is a variable %s", name, apiText(object.Type()))
		case *types.Func:
			say("%s is a %s", name, apiText(object.Type()))
		case *types.TypeName:
			apiTypeFacts(name, object.Type(), say)
		}
	}
	return facts
}

func apiTypeFacts(name string, kind types.Type, say func(string, ...any)) {
	switch inner := kind.Underlying().(type) {
	case *types.Struct:
		say("%s is a struct", name)
		for i := 0; i < inner.NumFields(); i++ {
			if field := inner.Field(i); field.Exported() {
				say("%s.%s is a field %s", name, field.Name(), strings.TrimSpace(apiText(field.Type())+" "+inner.Tag(i)))
			}
		}
		// Programs know a struct with methods on its pointer only by its address.
		if types.Comparable(kind) && types.NewMethodSet(types.NewPointer(kind)).Len() == types.NewMethodSet(kind).Len() {
			say("%s is comparable", name)
		}
	case *types.Interface:
		say("%s is an interface", name)
		for i := 0; i < inner.NumEmbeddeds(); i++ {
			say("%s embeds %s", name, apiText(inner.EmbeddedType(i)))
		}
	case *types.Basic:
		say("%s is a %s", name, inner)
	default:
		// The parameter of an Option is private.
		say("%s is a type", name)
	}
	for receiver, kind := range map[string]types.Type{"value": kind, "pointer": types.NewPointer(kind)} {
		methods := types.NewMethodSet(kind)
		for i := 0; i < methods.Len(); i++ {
			if method := methods.At(i).Obj(); method.Exported() {
				say("%s.%s on a %s is a %s", name, method.Name(), receiver, apiText(method.Type()))
			}
		}
	}
}

// apiText writes a type without the names of parameters, on which no caller depends.
func apiText(kind types.Type) string {
	signature, isFunction := kind.(*types.Signature)
	if !isFunction {
		text := types.TypeString(kind, func(from *types.Package) string { return from.Path() })
		return strings.ReplaceAll(text, "interface{}", "any")
	}
	list := func(tuple *types.Tuple) string {
		texts := make([]string, tuple.Len())
		for i := range texts {
			texts[i] = apiText(tuple.At(i).Type())
		}
		return strings.Join(texts, ", ")
	}
	dots := map[bool]string{true: "..."}[signature.Variadic()]
	return fmt.Sprintf("func(%s%s) (%s)", list(signature.Params()), dots, list(signature.Results()))
}

// apiImports has a stand-in for each package of another module, with a type for every name that the files use. So the
// facts do not depend on the version of gRPC, or on the way in which Go finds it.
type apiImports map[string]*types.Package

var apiStandardLibrary = importer.Default()

func (imports apiImports) Import(from string) (*types.Package, error) {
	if standIn := imports[from]; standIn != nil {
		return standIn, nil
	}
	return apiStandardLibrary.Import(from)
}

func (imports apiImports) add(file *ast.File) {
	named := map[string]*types.Package{}
	for _, one := range file.Imports {
		from, _ := strconv.Unquote(one.Path.Value)
		if host, _, _ := strings.Cut(from, "/"); !strings.Contains(host, ".") {
			continue
		}
		if imports[from] == nil {
			imports[from] = types.NewPackage(from, path.Base(from))
			imports[from].MarkComplete()
		}
		named[path.Base(from)] = imports[from]
		if one.Name != nil {
			named[one.Name.Name] = imports[from]
		}
	}
	ast.Inspect(file, func(node ast.Node) bool {
		var inner types.Type = types.NewInterfaceType(nil, nil)
		if literal, ok := node.(*ast.CompositeLit); ok {
			node, inner = literal.Type, types.NewStruct(nil, nil)
		}
		if use, ok := node.(*ast.SelectorExpr); ok {
			if name, ok := use.X.(*ast.Ident); ok && named[name.Name] != nil {
				object := types.NewTypeName(token.NoPos, named[name.Name], use.Sel.Name, nil)
				types.NewNamed(object, inner, nil)
				named[name.Name].Scope().Insert(object)
			}
		}
		return true
	})
}
