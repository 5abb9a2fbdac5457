//! Transcript tests of the driver core: effects and call results go in, and calls and events come
//! out.

mod driver {
    mod conns;
    mod descriptors;
    mod files;
    mod names;
    mod script;
}
