package main

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Compiling takes far longer than a test. So one program has all mutants, and a variable of the environment turns one on.
const mutantVariable = "RAFT_MUTANT"

// writeOverlay writes the files with their mutants into a directory, and returns the argument of go's flag -overlay.
func writeOverlay(dir string, mutants []mutant) (string, error) {
	ofFile, replace := map[string][]mutant{}, map[string]string{}
	for _, m := range mutants {
		ofFile[m.file] = append(ofFile[m.file], m)
	}
	for file, mutants := range ofFile {
		content, err := os.ReadFile(file)
		if err != nil {
			return "", err
		}
		all, err := embed(string(content), mutants)
		if err != nil {
			return "", err
		}
		replace[file] = filepath.Join(dir, strconv.Itoa(len(replace))+"_"+filepath.Base(file))
		if err := os.WriteFile(replace[file], []byte(all), 0o600); err != nil {
			return "", err
		}
	}
	overlay, _ := json.Marshal(map[string]map[string]string{"Replace": replace}) // strings cannot fail
	name := filepath.Join(dir, "overlay.json")
	return name, os.WriteFile(name, overlay, 0o600)
}

// embed returns a file in which each mutant's function begins with a call of its wrong body, if that mutant is turned on.
func embed(content string, mutants []mutant) (string, error) {
	file, err := parseFile(content)
	if err != nil {
		return "", err
	}
	const env = "mutantEnv"
	insertAt := map[token.Pos]string{file.Name.End(): `; import ` + env + ` "os"`, file.FileEnd: "\n"}
	for _, m := range mutants {
		function, err := m.declaration(file)
		if err != nil {
			return "", err
		}
		wrong, err := m.apply(source(content, function.Body))
		if err != nil {
			return "", err
		}
		call := "func() " + wrong + "(); return"
		if results := function.Type.Results; results != nil {
			call = "return func() " + source(content, results) + wrong + "()"
		}
		isOn := "mutant_" + strings.ReplaceAll(m.name, "/", "_")
		insertAt[function.Body.Lbrace+1] += fmt.Sprintf("\nif %s { %s };", isOn, call)
		insertAt[file.FileEnd] += fmt.Sprintf("var %s = %s.Getenv(%q) == %q\n", isOn, env, mutantVariable, m.name)
	}
	for _, at := range slices.Backward(slices.Sorted(maps.Keys(insertAt))) {
		content = content[:at-1] + insertAt[at] + content[at-1:]
	}
	return content, nil
}

// parseFile parses a file alone, so that each position is one more than its offset.
func parseFile(content string) (*ast.File, error) {
	return parser.ParseFile(token.NewFileSet(), "", content, parser.SkipObjectResolution)
}

func source(content string, node ast.Node) string { return content[node.Pos()-1 : node.End()-1] }

// declaration finds the mutant's function.
func (m mutant) declaration(file *ast.File) (*ast.FuncDecl, error) {
	for _, declaration := range file.Decls {
		if function, is := declaration.(*ast.FuncDecl); is && nameOf(function) == m.function {
			return function, nil
		}
	}
	return nil, fmt.Errorf("%s: there is no function %s", m.name, m.place())
}

// nameOf returns the name of a function, or Type.method.
func nameOf(function *ast.FuncDecl) string {
	if function.Recv == nil {
		return function.Name.Name
	}
	receiver, _, _ := strings.Cut(types.ExprString(function.Recv.List[0].Type), "[")
	return strings.TrimPrefix(receiver, "*") + "." + function.Name.Name
}
