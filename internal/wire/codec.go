package wire

import (
	"cmp"
	"math"
	"reflect"
	"slices"

	"mosix/internal/image"
	"mosix/internal/pack"
)

// Rest is a field that takes all bytes up to the end of the payload.
type Rest []byte

// Encode returns the payload for a body: its fields in their order, in the form of package pack. An
// array has no length prefix, unless the field has the tag `wire:"sized"`.
func Encode(body any) []byte {
	w := &pack.Writer{}
	put(w, reflect.ValueOf(body))
	return w.B
}

// Decode reads a payload into body, a pointer to a struct. Byte slices
// in the body share memory with the payload.
func Decode(payload []byte, body any) error {
	r := pack.NewReader(payload)
	get(r, reflect.ValueOf(body).Elem())
	return r.Err()
}

// With decodes a payload, and calls handle with its body unless that fails.
func With[Body any](payload []byte, handle func(Body)) error {
	var b Body
	err := Decode(payload, &b)
	if err == nil {
		handle(b)
	}
	return err
}

func put(w *pack.Writer, v reflect.Value) {
	switch v.Kind() {
	case reflect.Bool:
		w.Bool(v.Bool())
	case reflect.Int32:
		w.U32(uint32(v.Int()))
	case reflect.Uint32:
		w.U32(uint32(v.Uint()))
	case reflect.Int64:
		w.U64(uint64(v.Int()))
	case reflect.Uint64:
		w.U64(v.Uint())
	case reflect.Float64:
		w.U64(math.Float64bits(v.Float()))
	case reflect.String:
		w.String(v.String())
	case reflect.Array:
		for i := range v.Len() {
			if v.Type().Elem().Kind() == reflect.Uint8 {
				w.U8(uint8(v.Index(i).Uint()))
			} else {
				put(w, v.Index(i))
			}
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).Tag.Get("wire") == "sized" {
				w.U32(uint32(v.Field(i).Len()))
			}
			put(w, v.Field(i))
		}
	case reflect.Map:
		w.U32(uint32(v.Len()))
		keys := v.MapKeys()
		slices.SortFunc(keys, func(a, b reflect.Value) int { return cmp.Compare(a.Int(), b.Int()) })
		for _, k := range keys {
			put(w, k)
			put(w, v.MapIndex(k))
		}
	case reflect.Slice:
		switch s := v.Interface().(type) {
		case Rest:
			w.B = append(w.B, s...)
		case []byte:
			w.Bytes(s)
		case []image.Area:
			image.EncodeAreas(w, s)
		default:
			w.U32(uint32(v.Len()))
			for i := range v.Len() {
				put(w, v.Index(i))
			}
		}
	default:
		panic("wire: a body has a field of type " + v.Type().String())
	}
}

func get(r *pack.Reader, v reflect.Value) {
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(r.Bool())
	case reflect.Int32:
		v.SetInt(int64(int32(r.U32())))
	case reflect.Uint32:
		v.SetUint(uint64(r.U32()))
	case reflect.Int64:
		v.SetInt(int64(r.U64()))
	case reflect.Uint64:
		v.SetUint(r.U64())
	case reflect.Float64:
		v.SetFloat(math.Float64frombits(r.U64()))
	case reflect.String:
		v.SetString(r.String())
	case reflect.Array:
		for i := range v.Len() {
			if v.Type().Elem().Kind() == reflect.Uint8 {
				v.Index(i).SetUint(uint64(r.U8()))
			} else {
				get(r, v.Index(i))
			}
		}
	case reflect.Struct:
		for i := range v.NumField() {
			sized := v.Type().Field(i).Tag.Get("wire") == "sized"
			if sized && r.U32() != uint32(v.Field(i).Len()) {
				r.Fail(pack.ErrShort)
			}
			get(r, v.Field(i))
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		for n := r.Count(least(v.Type().Key()) + least(v.Type().Elem())); n > 0 && r.Err() == nil; n-- {
			key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
			get(r, key)
			get(r, value)
			v.SetMapIndex(key, value)
		}
	case reflect.Slice:
		switch v.Interface().(type) {
		case Rest:
			v.SetBytes(r.Rest())
		case []byte:
			v.SetBytes(r.Bytes())
		case []image.Area:
			v.Set(reflect.ValueOf(image.DecodeAreas(r)))
		default:
			for n := r.Count(least(v.Type().Elem())); n > 0 && r.Err() == nil; n-- {
				v.Set(reflect.Append(v, reflect.Zero(v.Type().Elem())))
				get(r, v.Index(v.Len()-1))
			}
		}
	default:
		panic("wire: a body has a field of type " + v.Type().String())
	}
}

// least returns the minimum encoded size of a value of type t, in bytes.
func least(t reflect.Type) (n int) {
	switch t.Kind() {
	case reflect.Struct:
		for i := range t.NumField() {
			n += least(t.Field(i).Type)
		}
		return n
	case reflect.Array:
		return t.Len() * least(t.Elem())
	case reflect.Bool, reflect.Uint8:
		return 1
	case reflect.Int64, reflect.Uint64, reflect.Float64:
		return 8
	}
	return 4 // a 32-bit integer, or the length prefix of a string, slice or map
}
