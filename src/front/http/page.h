/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_HTTP_PAGE_H
#define CFS_FRONT_HTTP_PAGE_H

/* The files of the folder page/, each ended by a zero. tools/embed makes them part of the program.
 */
extern const char page_index_html[];
extern const char page_style_css[];
extern const char page_main_js[];
extern const char page_plot_js[];
extern const char page_icon_svg[];

#endif
