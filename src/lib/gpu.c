/* SPDX-License-Identifier: MIT */
/* Memory of a GPU. The library only copies to and from it, by the CUDA driver that the program has
 * loaded already. So nothing links with CUDA, and no header of it is needed. */
#include "lib/lib_internal.h"

#include <dlfcn.h>

enum { CUDA_POINTER_CONTEXT = 1, CUDA_POINTER_MEMORY_TYPE = 2, CUDA_POINTER_DEVICE = 9 };
enum { CUDA_MEMORY_OF_DEVICE = 2 };

/* Each returns 0 if it has worked. Set under the lock, and constant from then on. */
struct cuda_driver {
    int (*attribute)(void *ret_value, int attribute, uintptr_t pointer);
    int (*push)(void *context);
    int (*pop)(void **ret_context);
    int (*copy)(uintptr_t to, uintptr_t from, size_t bytes);
    int (*await)(void *stream);
};
static const struct cuda_driver *cuda;

#define FIND(field, name) (*(void **)&found.field = dlsym(library, name))

int lib_gpu_find(const void *memory, int *ret_device)
{
    static struct cuda_driver found;
    void *library = dlopen("libcuda.so.1", RTLD_NOW | RTLD_NOLOAD);
    unsigned type = 0;
    lib_lock();
    const bool loaded =
        cuda || (library && FIND(attribute, "cuPointerGetAttribute") &&
                 FIND(push, "cuCtxPushCurrent_v2") && FIND(pop, "cuCtxPopCurrent_v2") &&
                 FIND(copy, "cuMemcpy") && FIND(await, "cuStreamSynchronize"));
    if (loaded && !cuda)
        cuda = &found;
    lib_unlock();
    if (!loaded)
        return -ENODEV;
    const bool is_of_device =
        cuda->attribute(&type, CUDA_POINTER_MEMORY_TYPE, (uintptr_t)memory) == 0 &&
        type == CUDA_MEMORY_OF_DEVICE &&
        cuda->attribute(ret_device, CUDA_POINTER_DEVICE, (uintptr_t)memory) == 0;
    return is_of_device ? 0 : -EFAULT;
}

/* A copy to the device may still be under way when cuMemcpy returns. */
int lib_gpu_copy(void *to, const void *from, size_t bytes, bool to_device)
{
    void *context = NULL;
    if (cuda->attribute(&context, CUDA_POINTER_CONTEXT, (uintptr_t)(to_device ? to : from)) != 0 ||
        cuda->push(context) != 0)
        return -EIO;
    const bool copied = cuda->copy((uintptr_t)to, (uintptr_t)from, bytes) == 0 &&
                        (!to_device || cuda->await(NULL) == 0);
    return cuda->pop(&context) == 0 && copied ? 0 : -EIO;
}
