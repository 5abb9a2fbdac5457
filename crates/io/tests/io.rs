//! Tests of the driver with a small machine, over real sockets and files.

mod io {
    mod backends;
    mod certificates;
    mod conformance;
    mod leaks;
    mod locks;
    mod machine;
    mod pipe;
    mod recording;
    mod suspension;
    mod tls;
    mod wire;
}
