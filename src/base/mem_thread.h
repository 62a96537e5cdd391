/* SPDX-License-Identifier: MIT */
#ifndef CFS_BASE_MEM_THREAD_H
#define CFS_BASE_MEM_THREAD_H

/* For a thread that ends long before its process, and whose objects have no orderly end. */

/* Track the default heap of the calling thread. Call it before the thread's first allocation. */
void mem_thread_begin(void);
/* Free all that is left in that heap, also the buffers of base/buf.h. The thread must end now. */
void mem_thread_end(void);

#endif
