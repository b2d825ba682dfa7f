// Reads a history of writes and reads of keys as JSON, and prints Porcupine's verdict: Ok, Illegal or Unknown.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// The empty value is that of a key that was deleted or never written.
type operation struct {
	Key, Value   string
	Write        bool
	Call, Return int64
}

// Each key is a register of its own.
var registers = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		byKey := map[string][]porcupine.Operation{}
		for _, one := range history {
			key := one.Input.(operation).Key
			byKey[key] = append(byKey[key], one)
		}
		return slices.Collect(maps.Values(byKey))
	},
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		one := input.(operation)
		return one.Write || state == one.Value, one.Value
	},
}

func main() {
	var operations []operation
	if err := json.NewDecoder(os.Stdin).Decode(&operations); err != nil {
		log.Fatal(err)
	}
	var history []porcupine.Operation
	for _, one := range operations {
		history = append(history, porcupine.Operation{Input: one, Call: one.Call, Return: one.Return})
	}
	fmt.Println(porcupine.CheckOperationsTimeout(registers, history, 5*time.Minute))
}
