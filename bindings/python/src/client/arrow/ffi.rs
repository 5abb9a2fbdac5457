//! The structs of the Arrow C data and stream interfaces, with safe ways to build and read them.
//! See <https://arrow.apache.org/docs/format/CDataInterface.html>.
//!
//! The arrow-rs crates would replace this file, but every `pip install` would compile them. Version
//! 60 takes 27 CPU-seconds unoptimized for `arrow-data` and `arrow-schema` with their dependencies,
//! and 21 more for `arrow-array`, which has the stream interface.
//!
//! Invariants:
//! - Valid or released: a struct is filled in as the specification requires, or its `release` is
//!   null. Dropping it releases it.
//! - Trusted producers: the interface carries no buffer lengths, so the reader relies on them to
//!   match the type and the length, as every Arrow consumer does.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::ptr::{self, null, null_mut};

use pyo3::prelude::*;
use pyo3::types::PyCapsule;

const CAPSULE_NAME: &CStr = c"arrow_array_stream";
const NULLABLE: i64 = 2;

/// `ArrowSchema`.
#[repr(C)]
pub struct Schema {
    format: *const c_char,
    name: *const c_char,
    metadata: *const c_char,
    flags: i64,
    n_children: i64,
    children: *mut *mut Schema,
    dictionary: *mut Schema,
    release: Option<unsafe extern "C" fn(*mut Schema)>,
    private_data: *mut c_void,
}

/// `ArrowArray`.
#[repr(C)]
pub struct Array {
    length: i64,
    null_count: i64,
    offset: i64,
    n_buffers: i64,
    n_children: i64,
    buffers: *mut *const c_void,
    children: *mut *mut Array,
    dictionary: *mut Array,
    release: Option<unsafe extern "C" fn(*mut Array)>,
    private_data: *mut c_void,
}

/// `ArrowArrayStream`.
#[repr(C)]
pub struct Stream {
    get_schema: Option<unsafe extern "C" fn(*mut Stream, *mut Schema) -> c_int>,
    get_next: Option<unsafe extern "C" fn(*mut Stream, *mut Array) -> c_int>,
    get_last_error: Option<unsafe extern "C" fn(*mut Stream) -> *const c_char>,
    release: Option<unsafe extern "C" fn(*mut Stream)>,
    private_data: *mut c_void,
}

macro_rules! owned_struct {
    ($($name:ident),*) => {$(
        // SAFETY: the interface lets any thread use and release a struct, one at a time.
        unsafe impl Send for $name {}

        impl $name {
            fn released() -> $name {
                // SAFETY: all fields are integers, raw pointers or optional function pointers.
                unsafe { std::mem::zeroed() }
            }
        }

        impl Drop for $name {
            fn drop(&mut self) {
                if let Some(release) = self.release {
                    // SAFETY: the struct is valid and has not been released or moved.
                    unsafe { release(self) }
                }
            }
        }
    )*};
}

owned_struct!(Schema, Array, Stream);

/// The children of an exported struct. The consumer may move any of them out.
struct Children<T>(Vec<*mut T>);

impl<T> Children<T> {
    fn new(children: Vec<T>) -> Children<T> {
        let boxed = children.into_iter().map(Box::new);
        Children(boxed.map(Box::into_raw).collect())
    }
}

impl<T> Drop for Children<T> {
    fn drop(&mut self) {
        for child in &self.0 {
            // SAFETY: `new` has created the pointer from a box.
            drop(unsafe { Box::from_raw(*child) });
        }
    }
}

/// The element at `index` of a C array of pointers.
///
/// # Safety
/// `children` points to `count` valid pointers that outlive `'a`.
unsafe fn child<'a, T>(children: *mut *mut T, count: i64, index: usize) -> Option<&'a T> {
    // SAFETY: the index is in range.
    ((index as i64) < count).then(|| unsafe { &**children.add(index) })
}

/// # Safety
/// `text` is null or a C string.
unsafe fn string(text: *const c_char) -> String {
    match text.is_null() {
        true => String::new(),
        // SAFETY: the caller guarantees it.
        false => unsafe { CStr::from_ptr(text) }.to_string_lossy().into(),
    }
}

impl Schema {
    /// A nullable field.
    pub fn new(name: &'static CStr, format: &'static CStr, children: Vec<Schema>) -> Schema {
        unsafe extern "C" fn release(schema: *mut Schema) {
            // SAFETY: `new` has built the struct, and it is released once.
            unsafe {
                drop(Box::<Children<Schema>>::from_raw(
                    (*schema).private_data.cast(),
                ));
                (*schema).release = None;
            }
        }
        let mut children = Box::new(Children::new(children));
        Schema {
            format: format.as_ptr(),
            name: name.as_ptr(),
            metadata: null(),
            flags: NULLABLE,
            n_children: children.0.len() as i64,
            children: children.0.as_mut_ptr(),
            dictionary: null_mut(),
            release: Some(release),
            private_data: Box::into_raw(children).cast(),
        }
    }

    pub fn name(&self) -> String {
        // SAFETY: the struct is valid.
        unsafe { string(self.name) }
    }

    /// The format string of the type, or `dictionary`.
    pub fn format(&self) -> String {
        match self.dictionary.is_null() {
            // SAFETY: the struct is valid.
            true => unsafe { string(self.format) },
            false => "dictionary".into(),
        }
    }

    pub fn children(&self) -> impl Iterator<Item = &Schema> {
        // SAFETY: the struct is valid and owns its children.
        (0..).map_while(|index| unsafe { child(self.children, self.n_children, index) })
    }
}

/// A buffer of an exported array.
pub enum Buffer {
    /// The validity bitmap of an array without nulls.
    Absent,
    Bytes(Vec<u8>),
    Int32(Vec<i32>),
    Int64(Vec<i64>),
}

/// What an exported array owns.
struct ArrayData {
    _buffers: Vec<Buffer>,
    pointers: Vec<*const c_void>,
    children: Children<Array>,
}

impl Array {
    /// The buffers and children must have the layout of the array's type.
    pub fn new(length: usize, nulls: usize, buffers: Vec<Buffer>, children: Vec<Array>) -> Array {
        unsafe extern "C" fn release(array: *mut Array) {
            // SAFETY: `new` has built the struct, and it is released once.
            unsafe {
                drop(Box::<ArrayData>::from_raw((*array).private_data.cast()));
                (*array).release = None;
            }
        }
        let pointers = buffers.iter().map(|buffer| match buffer {
            Buffer::Absent => null(),
            Buffer::Bytes(values) => values.as_ptr().cast(),
            Buffer::Int32(values) => values.as_ptr().cast(),
            Buffer::Int64(values) => values.as_ptr().cast(),
        });
        let mut data = Box::new(ArrayData {
            pointers: pointers.collect(),
            _buffers: buffers,
            children: Children::new(children),
        });
        Array {
            length: length as i64,
            null_count: nulls as i64,
            offset: 0,
            n_buffers: data.pointers.len() as i64,
            n_children: data.children.0.len() as i64,
            buffers: data.pointers.as_mut_ptr(),
            children: data.children.0.as_mut_ptr(),
            dictionary: null_mut(),
            release: Some(release),
            private_data: Box::into_raw(data).cast(),
        }
    }

    pub fn len(&self) -> usize {
        self.length as usize
    }

    fn child(&self, index: usize) -> Option<&Array> {
        // SAFETY: the struct is valid and owns its children.
        unsafe { child(self.children, self.n_children, index) }
    }

    fn buffer(&self, index: usize) -> *const u8 {
        assert!((index as i64) < self.n_buffers, "the type has this buffer");
        // SAFETY: the index is in range.
        unsafe { *self.buffers.add(index) }.cast()
    }

    /// # Safety
    /// Buffer `buffer` has more than `index` elements of type `T`.
    unsafe fn read<T>(&self, buffer: usize, index: usize) -> T {
        // SAFETY: the caller guarantees it. Arrow only recommends alignment.
        unsafe { self.buffer(buffer).cast::<T>().add(index).read_unaligned() }
    }

    /// The range between two elements of the offsets buffer.
    ///
    /// # Safety
    /// The array has offsets of this width, and `slot` is in range.
    unsafe fn range(&self, is_large: bool, slot: usize) -> std::ops::Range<usize> {
        // SAFETY: there is one more offset than there are slots.
        let at = |slot| unsafe {
            match is_large {
                true => self.read::<i64>(1, slot) as usize,
                false => self.read::<i32>(1, slot) as usize,
            }
        };
        at(slot)..at(slot + 1)
    }

    /// # Safety
    /// Buffer `buffer` contains the range.
    unsafe fn bytes(&self, buffer: usize, range: std::ops::Range<usize>) -> &[u8] {
        if range.is_empty() {
            // The buffer may be null.
            return &[];
        }
        // SAFETY: the caller guarantees it.
        unsafe { std::slice::from_raw_parts(self.buffer(buffer).add(range.start), range.len()) }
    }
}

/// The memory layouts that can be read.
#[derive(Debug)]
enum Layout {
    Null,
    Int32,
    Int64,
    Binary { is_large: bool },
    BinaryView,
    List { is_large: bool, item: Box<Layout> },
    Struct(Vec<Layout>),
    Unsupported,
}

impl Layout {
    fn of(schema: &Schema) -> Layout {
        let format = schema.format();
        match &*format {
            "n" => Layout::Null,
            "i" => Layout::Int32,
            "l" => Layout::Int64,
            _ if format.starts_with("ts") => Layout::Int64,
            "z" | "u" => Layout::Binary { is_large: false },
            "Z" | "U" => Layout::Binary { is_large: true },
            "vz" | "vu" => Layout::BinaryView,
            "+l" | "+L" | "+m" => Layout::List {
                is_large: format == "+L",
                item: Box::new(schema.children().next().map_or(Layout::Null, Layout::of)),
            },
            "+s" => Layout::Struct(schema.children().map(Layout::of).collect()),
            _ => Layout::Unsupported,
        }
    }
}

/// One element of an imported array. Each accessor returns `None` for a null or for another type.
#[derive(Clone, Copy)]
pub struct Element<'a> {
    /// It describes `array`.
    layout: &'a Layout,
    array: &'a Array,
    /// The index in the buffers, which is in range and includes the array's offset.
    slot: usize,
}

impl<'a> Element<'a> {
    fn new(layout: &'a Layout, array: &'a Array, index: usize) -> Option<Element<'a>> {
        if matches!(layout, Layout::Null | Layout::Unsupported) {
            return None;
        }
        assert!(index < array.len(), "an Arrow array has all its elements");
        let slot = array.offset as usize + index;
        let is_valid = array.null_count == 0
            || array.buffer(0).is_null()
            // SAFETY: the first buffer of these layouts has one bit per slot.
            || unsafe { array.read::<u8>(0, slot / 8) } & (1 << (slot % 8)) != 0;
        is_valid.then_some(Element {
            layout,
            array,
            slot,
        })
    }

    pub fn integer(self) -> Option<i64> {
        // SAFETY: the layout gives the type of the values.
        unsafe {
            match self.layout {
                Layout::Int32 => Some(self.array.read::<i32>(1, self.slot).into()),
                Layout::Int64 => Some(self.array.read(1, self.slot)),
                _ => None,
            }
        }
    }

    pub fn bytes(self) -> Option<&'a [u8]> {
        let Element { array, slot, .. } = self;
        // SAFETY: the layout gives the meaning of the buffers.
        unsafe {
            match *self.layout {
                Layout::Binary { is_large } => Some(array.bytes(2, array.range(is_large, slot))),
                Layout::BinaryView => {
                    let [len, _, buffer, start] = array.read::<[u32; 4]>(1, slot);
                    let (buffer, start) = match len {
                        // A short value is stored in the view itself.
                        ..=12 => (1, 16 * slot + 4),
                        _ => (2 + buffer as usize, start as usize),
                    };
                    Some(array.bytes(buffer, start..start + len as usize))
                }
                _ => None,
            }
        }
    }

    /// The items of a list that are not null.
    pub fn items(self) -> Option<impl Iterator<Item = Element<'a>>> {
        let Layout::List { is_large, item } = self.layout else {
            return None;
        };
        let items = self.array.child(0)?;
        // SAFETY: a list has offsets.
        let range = unsafe { self.array.range(*is_large, self.slot) };
        Some(range.filter_map(move |index| Element::new(item, items, index)))
    }

    /// A field of a struct.
    pub fn field(self, index: usize) -> Option<Element<'a>> {
        let Layout::Struct(fields) = self.layout else {
            return None;
        };
        Element::new(fields.get(index)?, self.array.child(index)?, self.slot)
    }
}

/// What an exported stream owns.
struct StreamData {
    schema: fn() -> Schema,
    arrays: Box<dyn Iterator<Item = Array> + Send>,
}

/// Exports arrays that all have the type `schema`.
pub fn export<'py>(
    py: Python<'py>,
    schema: fn() -> Schema,
    arrays: impl Iterator<Item = Array> + Send + 'static,
) -> PyResult<Bound<'py, PyCapsule>> {
    unsafe extern "C" fn get_schema(stream: *mut Stream, out: *mut Schema) -> c_int {
        // SAFETY: `export` has built the stream, and `out` is writable.
        unsafe { out.write(((*(*stream).private_data.cast::<StreamData>()).schema)()) };
        0
    }
    unsafe extern "C" fn get_next(stream: *mut Stream, out: *mut Array) -> c_int {
        // SAFETY: as above, and the consumer makes one call at a time.
        unsafe {
            let data = &mut *(*stream).private_data.cast::<StreamData>();
            out.write(data.arrays.next().unwrap_or_else(Array::released));
        }
        0
    }
    unsafe extern "C" fn get_last_error(_: *mut Stream) -> *const c_char {
        null()
    }
    unsafe extern "C" fn release(stream: *mut Stream) {
        // SAFETY: `export` has built the stream, and it is released once.
        unsafe {
            drop(Box::<StreamData>::from_raw((*stream).private_data.cast()));
            (*stream).release = None;
        }
    }
    let arrays = Box::new(arrays);
    let stream = Stream {
        get_schema: Some(get_schema),
        get_next: Some(get_next),
        get_last_error: Some(get_last_error),
        release: Some(release),
        private_data: Box::into_raw(Box::new(StreamData { schema, arrays })).cast(),
    };
    PyCapsule::new_with_value(py, stream, CAPSULE_NAME)
}

/// Reads the elements of a stream of another library.
pub struct Reader {
    // The array is released before its stream.
    array: Array,
    stream: Stream,
    layout: Layout,
    next_index: usize,
    has_ended: bool,
}

impl Stream {
    /// Moves the stream out of its capsule.
    pub fn take(capsule: &Bound<'_, PyCapsule>) -> PyResult<Stream> {
        let pointer = capsule.pointer_checked(Some(CAPSULE_NAME))?;
        // SAFETY: a capsule with this name holds a stream, which its consumer may move.
        Ok(unsafe { ptr::replace(pointer.as_ptr().cast(), Stream::released()) })
    }

    /// Returns the type of the elements and their reader.
    pub fn open(mut self) -> Result<(Schema, Reader), String> {
        let (Some(get_schema), Some(_)) = (self.get_schema, self.release) else {
            return Err("the stream has already been consumed".into());
        };
        let mut schema = Schema::released();
        // SAFETY: the stream is valid.
        let code = unsafe { get_schema(&mut self, &mut schema) };
        self.check(code)?;
        let reader = Reader {
            array: Array::released(),
            stream: self,
            layout: Layout::of(&schema),
            next_index: 0,
            has_ended: false,
        };
        Ok((schema, reader))
    }

    fn check(&mut self, code: c_int) -> Result<(), String> {
        match (code, self.get_last_error) {
            (0, _) => Ok(()),
            // SAFETY: the stream is valid, and its last call has failed.
            (_, Some(last)) => Err(format!("error {code}: {}", unsafe { string(last(self)) })),
            (_, None) => Err(format!("error {code}")),
        }
    }
}

impl Reader {
    /// The next element, which is `Some(None)` if it is null, or `None` at the end.
    pub fn next(&mut self) -> Result<Option<Option<Element<'_>>>, String> {
        while !self.has_ended && self.next_index == self.array.len() {
            let get_next = self.stream.get_next.ok_or("the stream has no get_next")?;
            (self.array, self.next_index, self.has_ended) = (Array::released(), 0, true);
            // SAFETY: the stream is valid, and has neither ended nor failed.
            let code = unsafe { get_next(&mut self.stream, &mut self.array) };
            self.stream.check(code)?;
            self.has_ended = self.array.release.is_none();
        }
        if self.has_ended {
            return Ok(None);
        }
        self.next_index += 1;
        let index = self.next_index - 1;
        Ok(Some(Element::new(&self.layout, &self.array, index)))
    }
}
