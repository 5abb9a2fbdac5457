// Calls the C library from Mono, without the .NET package.
using System;
using System.Runtime.InteropServices;

static class Start {
    const string Ottla = "libottla.so.0";

    [DllImport(Ottla)] static extern IntPtr ottla_new(IntPtr options, out IntPtr broker);
    [DllImport(Ottla)] static extern IntPtr ottla_bootstrap(IntPtr broker);
    [DllImport(Ottla)] static extern void ottla_free(IntPtr broker);
    [DllImport(Ottla)] static extern IntPtr ottla_error_message(IntPtr error);
    [DllImport(Ottla)] static extern void ottla_error_free(IntPtr error);

    static int Main() {
        IntPtr broker, error = ottla_new(IntPtr.Zero, out broker);
        if (error != IntPtr.Zero) {
            Console.Error.WriteLine(Marshal.PtrToStringAnsi(ottla_error_message(error)));
            ottla_error_free(error);
            return 1;
        }
        Console.WriteLine("bootstrap.servers=" + Marshal.PtrToStringAnsi(ottla_bootstrap(broker)));
        ottla_free(broker);
        return 0;
    }
}
