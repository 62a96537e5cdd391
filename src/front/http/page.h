/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_HTTP_PAGE_H
#define CFS_FRONT_HTTP_PAGE_H

/* The files of the folder page/, each ended by a zero. */
extern const unsigned char page_index_html[];
extern const unsigned char page_style_css[];
extern const unsigned char page_main_js[];
extern const unsigned char page_plot_js[];
extern const unsigned char page_icon_svg[];

#endif
